package secure

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/base/textfile"
)

// Files names the PEM files of a listener.
type Files struct {
	Cert string // the certificate, followed by those of intermediate authorities
	Key  string // the key of the certificate
	// CA holds the certificates of the authorities that sign those of the other side, one or
	// more: while an authority is replaced, the file has the old and the new one. If it is
	// empty, no certificate of the other side is accepted.
	CA string
}

// Store holds the Material of a listener. Any number of goroutines may use it.
type Store struct {
	files  Files
	mutual bool // see Open
	now    atomic.Pointer[Material]

	mu    sync.Mutex
	seen  [sha256.Size]byte // guarded by mu: sum of the content at the last look
	fault error             // guarded by mu: why that content cannot be used; nil if it can
	told  bool              // guarded by mu: Refresh has returned fault
}

// Open reads the files. mutual is for listeners whose two sides show certificates of the same
// authorities, as nodes do. Then Open fails if the other side would refuse this certificate.
func Open(files Files, mutual bool) (*Store, error) {
	s := &Store{files: files, mutual: mutual}
	m, sum, err := s.read()
	if err != nil {
		return nil, err
	}
	s.seen = sum
	s.now.Store(m)
	return s, nil
}

// Files returns the names of the files.
func (s *Store) Files() Files { return s.files }

// Material returns the content in use.
func (s *Store) Material() *Material { return s.now.Load() }

// Refresh reads the files again, and reports whether it found a new content, which is then in
// use. If the new content cannot be used, the old one stays, and Refresh returns the reason.
//
// A certificate and its key are two files, and Refresh may look when only one of them has been
// replaced. So it returns a reason only at the second look that finds the same content, and
// only once. With insist it returns the reason at every look.
func (s *Store) Refresh(insist bool) (changed bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m, sum, err := s.read()
	if err == nil {
		err = m.inDate(time.Now())
	}
	if sum != s.seen {
		s.seen, s.fault, s.told = sum, err, false
		if err == nil {
			changed = m.sum != s.now.Load().sum
			s.now.Store(m)
			return changed, nil
		}
		if !insist {
			return false, nil
		}
	}
	if s.fault == nil || s.told && !insist {
		return false, nil
	}
	s.told = true
	return false, s.fault
}

// read reads and checks the files. sum depends on their content, and on the errors of files
// that cannot be read.
func (s *Store) read() (m *Material, sum [sha256.Size]byte, err error) {
	if err = CheckPrivate(s.files.Key); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, sha256.Sum256([]byte(err.Error())), err
	}
	var content [3][]byte
	h := sha256.New()
	for i, name := range []string{s.files.Cert, s.files.Key, s.files.CA} {
		if name == "" {
			continue
		}
		b, fault := textfile.ReadPEM(name)
		if fault != nil {
			err = errors.Join(err, fault)
			b = []byte(fault.Error())
		}
		content[i] = b
		fmt.Fprintf(h, "%d %d ", i, len(b))
		h.Write(b)
	}
	h.Sum(sum[:0])
	if err != nil {
		return nil, sum, err
	}
	if m, err = s.parse(content[0], content[1], content[2]); err != nil {
		return nil, sum, err
	}
	m.sum = sum
	return m, sum, nil
}

// parse makes a Material of the content of the files.
func (s *Store) parse(cert, key, ca []byte) (*Material, error) {
	m := new(Material)
	if err := m.setCertificate(cert, key); err != nil {
		return nil, fmt.Errorf("%s with %s: %w", s.files.Cert, s.files.Key, err)
	}
	if s.files.CA != "" {
		if err := m.setAuthorities(ca); err != nil {
			return nil, fmt.Errorf("%s: %w", s.files.CA, err)
		}
	}
	if s.mutual {
		if err := m.vouched(); err != nil {
			return nil, fmt.Errorf("%s: the other nodes would refuse this certificate: %w", s.files.Cert, err)
		}
	}
	return m, nil
}
