package peer

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"millrace/internal/base/replybuf"
	"millrace/internal/base/sizes"
	"millrace/internal/base/wire"
	"millrace/shard/witness"
)

// A frame. Integers are big-endian; length counts the bytes after itself.
//
//	 0        4      5       9            17          17+n
//	+--------+------+-------+------------+-----------+
//	| length | type | shard | request    | payload   |
//	| u32    | u8   | u32   | u64        | n B       |
//	+--------+------+-------+------------+-----------+
//
// The sender of a request chooses its number, and the answer repeats it. The two
// directions number their requests independently. The type of an answer is the type of
// the request with the top bit set. An answer to a request that is not open is ignored,
// because its sender has given up waiting.
//
// A call, a reply or an AppendEntries of more than partSize bytes is sent in parts, so that other frames pass it. Its length
// counts all parts, but only the first one follows its head. Each of the others is the payload of a frame of its own, of
// typePart with request 0. Its shard is a channel, 0 for an AppendEntries and 1 for the others, so that one large frame of each
// channel can be under way. For example, a heartbeat passes a reply of 600 KiB:
//
//	| head of the reply, 600 KiB | 256 KiB | heartbeat | head, 256 KiB | 256 KiB | head, 88 KiB | 88 KiB |
const (
	lengthSize = 4
	headSize   = 13 // type, shard, request; no length is smaller
	frameSize  = lengthSize + headSize
	partSize   = sizes.FramePart
)

type frameType uint8

const answer frameType = 0x80

const (
	typePing        frameType = 0x01 // empty; its answer has the clock, see clock.go
	typeAppend      frameType = 0x02
	typeVote        frameType = 0x03
	typePreVote     frameType = 0x04
	typeTimeoutNow  frameType = 0x05
	typeInstall     frameType = 0x06 // this and the next three only on bulk connections
	typeInstallGo   frameType = 0x07 // receiver to sender: start; empty
	typeInstallWork frameType = 0x08 // receiver to sender: still working; empty
	typeChunk       frameType = 0x09
	typeStream      frameType = 0x0a // a typeInstall whose Size is an estimate; this and the next only on bulk connections, between nodes that serve level 7
	typeStreamEnd   frameType = 0x0b // follows its last chunk; empty
	typeCall        frameType = 0x10
	typeCancel      frameType = 0x11 // request names the call to cancel; empty, no answer
	typeProbe       frameType = 0x12
	typeHello       frameType = 0x13 // only on hello connections
	typeLeave       frameType = 0x14 // the sender takes no further calls; empty, like its answer
	typeAnnounce    frameType = 0x15 // an AppendEntries without records that is written at once, like its answer
	typePart        frameType = 0x16 // the next part of a large frame
	typeWitness     frameType = 0x17 // a witness.Message; no answer. This and the next two only between nodes that serve level 4
	typeLogView     frameType = 0x18 // empty; its answer is a witness.View
	typeReport      frameType = 0x19 // empty; its answer is a witness.Report
	typeProof       frameType = 0x1a // see rekey.go; no answer. Only between nodes that serve level 7
)

// The largest payloads. They guard against a faulty peer, not against load: above
// maxAppendBytes, memory is allocated only as the bytes arrive.
const (
	// maxAppendPayload has room for the largest record, limit.CallBytes.
	maxAppendPayload = 64 << 20
	maxCallPayload   = 64 << 20
	maxReplyPayload  = 128 << 20
	maxRPCPayload    = 4 << 10
	maxProbePayload  = 128 << 10
	maxInstall       = 1 << 20 // holds the Raft configuration, a list of replicas
	maxChunkPayload  = 60 << 10
)

// maxPayload returns the largest payload of a type, and false if there is no such type.
func maxPayload(t frameType) (int, bool) {
	switch t {
	case typePing | answer:
		return 8, true
	case typeProof:
		return macSize, true
	case typeWitness:
		return witness.MessageLen, true
	case typePing, typeLogView, typeReport, typeCancel, typeLeave, typeLeave | answer, typeInstallGo, typeInstallWork, typeStreamEnd:
		return 0, true
	case typeAppend:
		return maxAppendPayload, true
	case typeCall:
		return maxCallPayload, true
	case typeCall | answer:
		return maxReplyPayload, true
	case typeProbe, typeProbe | answer, typeLogView | answer, typeReport | answer:
		return maxProbePayload, true
	case typeInstall, typeStream:
		return maxInstall, true
	case typeChunk:
		return maxChunkPayload, true
	case typePart:
		return partSize, true
	case typeVote, typePreVote, typeTimeoutNow, typeHello, typeAnnounce,
		typeAnnounce | answer, typeAppend | answer, typeVote | answer, typePreVote | answer, typeTimeoutNow | answer, typeInstall | answer:
		return maxRPCPayload, true
	}
	return 0, false
}

// hasParts reports whether a frame with so many bytes of payload is sent in parts.
func hasParts(t frameType, payload int) bool {
	return payload > partSize && (t == typeCall || t == typeCall|answer || t == typeAppend)
}

// The channels of the parts of large frames.
const (
	appendChannel = iota
	callChannel
	channelCount
)

func partChannel(t frameType) uint32 {
	if t == typeAppend {
		return appendChannel
	}
	return callChannel
}

// ErrFrameTooLarge means that a frame, sent or received, exceeds the limit of its type.
var ErrFrameTooLarge = errors.New("peer: frame larger than its type may be")

// frame is a frame that was read. If owned is false, payload is part of the reader's
// buffer and valid only until the next frame is read.
type frame struct {
	typ     frameType
	shard   uint32
	request uint64
	payload []byte
	owned   bool
	memory  *replybuf.Buffer // of an owned payload, if that is a reply
}

// appendHead writes the length and the head of a frame with so many bytes of payload.
func appendHead(b []byte, typ frameType, shard uint32, request uint64, payload int) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(headSize+payload))
	b = append(b, byte(typ))
	b = binary.BigEndian.AppendUint32(b, shard)
	return binary.BigEndian.AppendUint64(b, request)
}

// readBuffer is the number of bytes that a connection reads at once, at most.
const readBuffer = 64 << 10

// frameReader cuts a stream into frames. It is for one goroutine.
type frameReader struct {
	src  io.Reader
	buf  []byte // buf[r:w] has arrived and was not yet returned
	r, w int

	parted [channelCount]partedFrame
}

// partedFrame is a frame of which some parts have arrived, in payload.
type partedFrame struct {
	frame
	whole int // bytes of all its parts; 0 if there is no such frame
}

func newFrameReader(src io.Reader) *frameReader {
	return &frameReader{src: src, buf: make([]byte, readBuffer)}
}

// next returns the next frame. For each part of a frame but the last one, it returns an empty frame of typePart,
// which the caller ignores. It fails with io.EOF if the stream ends between two
// frames, with io.ErrUnexpectedEOF if it ends inside one, and with ErrMalformed or
// ErrFrameTooLarge on bytes that are no frame. After a failure the stream is of no
// further use.
func (fr *frameReader) next() (frame, error) {
	if err := fr.fill(frameSize); err != nil {
		return frame{}, err
	}
	head := fr.buf[fr.r:]
	length := int64(binary.BigEndian.Uint32(head))
	f := frame{
		typ:     frameType(head[4]),
		shard:   binary.BigEndian.Uint32(head[5:]),
		request: binary.BigEndian.Uint64(head[9:]),
	}
	limit, known := maxPayload(f.typ)
	switch {
	case !known:
		return frame{}, fmt.Errorf("%w: unknown type 0x%02x", ErrMalformed, uint8(f.typ))
	case length < headSize:
		return frame{}, fmt.Errorf("%w: length %d is less than a head", ErrMalformed, length)
	case length-headSize > int64(limit):
		return frame{}, fmt.Errorf("%w: type 0x%02x with %d bytes, at most %d", ErrFrameTooLarge, uint8(f.typ), length-headSize, limit)
	}
	n := int(length - headSize)
	switch {
	case f.typ == typePart && f.shard < channelCount:
		return fr.part(&fr.parted[f.shard], n)
	case f.typ == typePart:
		return frame{}, fmt.Errorf("%w: a part of channel %d", ErrMalformed, f.shard)
	case hasParts(f.typ, n):
		p := &fr.parted[partChannel(f.typ)]
		if p.whole > 0 {
			return frame{}, fmt.Errorf("%w: type 0x%02x between the parts of another frame", ErrMalformed, uint8(f.typ))
		}
		*p = partedFrame{f, n}
		return fr.part(p, partSize)
	}
	if frameSize+n <= len(fr.buf) {
		if err := fr.fill(frameSize + n); err != nil {
			return frame{}, err
		}
		f.payload = fr.buf[fr.r+frameSize : fr.r+frameSize+n : fr.r+frameSize+n]
		fr.r += frameSize + n
		return f, nil
	}
	fr.r += frameSize
	f.own(n) // at most maxInstall, because larger frames have parts
	f.payload = f.payload[:n]
	return f, fr.read(f.payload)
}

// hasNext reports whether next returns a frame without reading. A frame that is larger than
// the buffer counts as one that has to be read.
func (fr *frameReader) hasNext() bool {
	have := fr.w - fr.r
	return have >= frameSize && have >= frameLength(fr.buf[fr.r:])
}

// fill reads until the buffer holds n bytes, which must fit it. It takes more bytes if
// they arrive together.
func (fr *frameReader) fill(n int) error {
	if fr.w-fr.r >= n {
		return nil
	}
	if fr.r > 0 && (fr.r == fr.w || fr.r+n > len(fr.buf)) {
		fr.w = copy(fr.buf, fr.buf[fr.r:fr.w])
		fr.r = 0
	}
	for fr.w-fr.r < n {
		m, err := fr.src.Read(fr.buf[fr.w:])
		fr.w += m
		if err != nil && fr.w-fr.r < n {
			if err == io.EOF && fr.w > fr.r {
				err = io.ErrUnexpectedEOF
			}
			return err
		}
	}
	return nil
}

// part reads n bytes of the frame p, behind the head at fr.r. It returns p if it is complete. A payload of up to maxAppendBytes
// gets its memory at once, so that it is never copied. A larger one gets it once a sixteenth has arrived, and until
// then at most twice its bytes, or the size of one part. In the end, its capacity is its length, because the Raft log keeps slices of it.
func (fr *frameReader) part(p *partedFrame, n int) (frame, error) {
	have := len(p.payload)
	if n == 0 || n > p.whole-have {
		return frame{}, fmt.Errorf("%w: a part of %d bytes, where %d are missing", ErrMalformed, n, p.whole-have)
	}
	fr.r += frameSize
	if have+n > cap(p.payload) {
		room := p.whole
		if room > maxAppendBytes && have < room/16 {
			room = max(2*have, have+n)
		}
		arrived := p.payload
		p.own(room)
		wire.Copy(p.payload[:have], arrived)
	}
	p.payload = p.payload[:have+n]
	if err := fr.read(p.payload[have:]); err != nil {
		return frame{}, err
	}
	if have+n < p.whole {
		return frame{typ: typePart}, nil
	}
	f := p.frame
	*p = partedFrame{}
	return f, nil
}

// read fills b, first with bytes from the buffer. They belong to a frame that has begun.
func (fr *frameReader) read(b []byte) error {
	n := copy(b, fr.buf[fr.r:fr.w])
	fr.r += n
	_, err := io.ReadFull(fr.src, b[n:])
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return err
}

// frameLength returns the bytes of the frame that begins at b, head included.
func frameLength(b []byte) int { return lengthSize + int(binary.BigEndian.Uint32(b)) }

// putLength writes n as the length of the frame that begins at b.
func putLength(b []byte, n int) { binary.BigEndian.PutUint32(b, uint32(n)) }
