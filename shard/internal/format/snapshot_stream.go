package format

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"
	"math"
)

// A header that lists no files is followed by tables that were sent while they were made, so that their sizes were unknown:
//
//	+--------+-------+-------+---+-------+
//	| header | table | table | … | 0 u32 |
//	+--------+-------+-------+---+-------+
//
//	a table:  part | part | … | 0 u32 | SHA-256 of its bytes
//	a part:   n u32 | n B
//
// Version 1.2 reads and sends only snapshots whose header lists the files. The receiver stores a header of that kind in both cases.

// SnapshotWriter writes a snapshot. It is the io.Writer of one table after the other.
type SnapshotWriter struct {
	// Files describes the finished tables.
	Files []SnapshotFile

	w        io.Writer
	streamed bool
	hash     hash.Hash
	size     uint64 // of the present table so far
}

// NewSnapshotWriter writes a header. If that lists files, exactly those tables must follow.
func NewSnapshotWriter(w io.Writer, h *SnapshotHeader) (*SnapshotWriter, error) {
	_, err := w.Write(h.Encode())
	return &SnapshotWriter{w: w, streamed: len(h.Files) == 0, hash: sha256.New()}, err
}

// Write writes the next bytes of a table.
func (s *SnapshotWriter) Write(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	if err := s.frame(binary.BigEndian.AppendUint32(nil, uint32(len(p)))); err != nil {
		return 0, err
	}
	s.hash.Write(p)
	s.size += uint64(len(p))
	return s.w.Write(p)
}

// EndTable ends a table, which must not be empty.
func (s *SnapshotWriter) EndTable() error {
	if len(s.Files) == MaxSnapshotFiles {
		return errTooManyFiles
	}
	f := SnapshotFile{Size: s.size}
	s.hash.Sum(f.Sum[:0])
	s.hash.Reset()
	s.Files, s.size = append(s.Files, f), 0
	return s.frame(append(make([]byte, partHeadLen), f.Sum[:]...))
}

// End ends the snapshot.
func (s *SnapshotWriter) End() error { return s.frame(make([]byte, partHeadLen)) }

// frame writes bytes that only a streamed snapshot has.
func (s *SnapshotWriter) frame(b []byte) error {
	if !s.streamed {
		return nil
	}
	_, err := s.w.Write(b)
	return err
}

const partHeadLen = 4

var errTooManyFiles = fmt.Errorf("%w: more than %d files", ErrSnapshot, MaxSnapshotFiles)

// SnapshotReader takes a snapshot apart, and checks every byte. It is the io.Reader of one table after the other.
type SnapshotReader struct {
	// Header lists all files once Next has reported false.
	Header SnapshotHeader

	r        io.Reader
	streamed bool
	tables   int // that were read to their end
	hash     hash.Hash
	size     uint64 // of the present table so far
	left     uint64 // bytes of the present part; in a snapshot that is not streamed, a table is one part
	ended    bool   // the present table is over
}

// NewSnapshotReader reads the header.
func NewSnapshotReader(r io.Reader) (*SnapshotReader, error) {
	s := &SnapshotReader{r: r, hash: sha256.New()}
	head := make([]byte, SnapshotFixedLen)
	if err := s.fill(head); err != nil {
		return nil, err
	}
	n, err := SnapshotHeaderLen(head)
	if err != nil {
		return nil, err
	}
	head = append(head, make([]byte, n-len(head))...)
	if err := s.fill(head[SnapshotFixedLen:]); err != nil {
		return nil, err
	}
	s.Header, err = DecodeSnapshotHeader(head)
	s.streamed = len(s.Header.Files) == 0
	return s, err
}

// Next begins the next table, after the one before was read to its end. It reports false at the end of the snapshot.
func (s *SnapshotReader) Next() (more bool, err error) {
	s.hash.Reset()
	s.size, s.ended = 0, false
	if s.streamed {
		err = s.beginPart()
	} else if s.tables < len(s.Header.Files) {
		s.left = s.Header.Files[s.tables].Size
	}
	switch {
	case err != nil:
		return false, err
	case s.left > 0 && s.tables == MaxSnapshotFiles:
		return false, errTooManyFiles
	case s.left > 0:
		return true, nil
	case s.tables == 0:
		return false, fmt.Errorf("%w: it has no table", ErrSnapshot)
	}
	if n, err := io.CopyN(io.Discard, s.r, 1); n > 0 {
		return false, fmt.Errorf("%w: bytes after its end", ErrSnapshot)
	} else if !errors.Is(err, io.EOF) {
		return false, err
	}
	return false, nil
}

// Read reads the present table. It returns io.EOF only if the table has the right checksum.
func (s *SnapshotReader) Read(p []byte) (int, error) {
	if s.ended {
		return 0, io.EOF
	}
	p = p[:min(uint64(len(p)), s.left, math.MaxInt32)]
	if err := s.fill(p); err != nil {
		return 0, err
	}
	s.hash.Write(p)
	s.size += uint64(len(p))
	s.left -= uint64(len(p))
	if s.left == 0 && s.streamed {
		if err := s.beginPart(); err != nil {
			return 0, err
		}
	}
	if s.left == 0 {
		return len(p), s.endTable()
	}
	return len(p), nil
}

func (s *SnapshotReader) beginPart() error {
	var head [partHeadLen]byte
	err := s.fill(head[:])
	s.left = uint64(binary.BigEndian.Uint32(head[:]))
	return err
}

func (s *SnapshotReader) endTable() error {
	if s.streamed {
		f := SnapshotFile{Size: s.size}
		if err := s.fill(f.Sum[:]); err != nil {
			return err
		}
		s.Header.Files = append(s.Header.Files, f)
	}
	if !bytes.Equal(s.hash.Sum(nil), s.Header.Files[s.tables].Sum[:]) {
		return fmt.Errorf("%w: checksum of file %d", ErrSnapshot, s.tables)
	}
	s.tables++
	s.ended = true
	return nil
}

// fill reads exactly len(p) bytes.
func (s *SnapshotReader) fill(p []byte) error {
	_, err := io.ReadFull(s.r, p)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: cut short at file %d", ErrSnapshot, s.tables)
	}
	return err
}
