package rdb

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc64"
	"io"
	"iter"
	"math"
	"strconv"
)

// A file. The checksum is that of a payload; 0 stands for none.
//
//	"REDIS", version: 4 digits, { opcode, its data | type, key, value } …, 0xFF, checksum u64 LE
//
// Valkey 9 begins with "VALKEY080" instead. The numbers from 22 to 243 mean other things in its files than in those of Redis.
const (
	fileHeaderBytes = 9
	oldestVersion   = 5 // the first with a checksum
	valkeyHeader    = "VALKEY080"
	valkeyVersion   = 80

	opExtra     = 243 // Redis 8.6: data that modules attach to the next key; Valkey 9: slots that are moving
	opSlotInfo  = 244
	opFunction  = 245
	opModuleAux = 247
	opIdle      = 248
	opFrequency = 249
	opAux       = 250
	opResize    = 251
	opExpireMS  = 252
	opExpire    = 253
	opDatabase  = 254
	opLast      = 255

	typeValkeyHash = 22 // a hash whose fields may expire
)

// Place is a place between two keys of a file. The zero value is its start.
type Place struct {
	Offset   int    `json:"offset"`   // in bytes
	Database uint64 `json:"database"` // the one that is selected there
}

// Key is a key in a file. Of a stream, Value has at most the first and the last chunk.
type Key struct {
	Name       []byte
	Database   uint64
	ExpireAtMS int64 // 0: never
	// Skipped names the type of a value that Millrace does not have, such as "list". Then there is no Value.
	Skipped string
	// TooLarge marks a string of more than maxStringBytes. Then there is no Value.
	TooLarge bool
	Value
	// Chunks yields all chunks of a stream, one at a time. It may be called several times.
	Chunks iter.Seq[*Chunk]
	// End is the place after the key, if it was read from a file.
	End Place

	kind byte
	raw  []byte
}

// Payload returns the value of a key that was read, for RESTORE.
func (k *Key) Payload() []byte {
	if k.Stream == nil || !k.Stream.rewound {
		return seal(append([]byte{k.kind}, k.raw...), versionStream5)
	}
	s := *k.Stream // without its deleted entries, its chunks are in order
	s.Chunks = nil
	for c := range k.Chunks {
		s.Chunks = append(s.Chunks, *c)
	}
	return EncodeStream(&s)
}

// ReadFile calls visit with each key of a file after from, which is zero or the End of one of its keys. The file may be mapped into
// memory; keys share that memory. It returns the bytes after the file. It does not compare the checksum: CheckFile does.
func ReadFile(file []byte, from Place, visit func(*Key) error) (rest []byte, err error) {
	r := &reader{b: file, budget: Budget{Left: math.MaxInt}, inFile: true}
	if !r.header() {
		return nil, badFormat("a file begins with %.9q, and not with REDIS%04d to REDIS%04d, or %s", file, oldestVersion, maxVersion, valkeyHeader)
	}
	if from.Offset > fileHeaderBytes {
		r.next(uint64(from.Offset - fileHeaderBytes))
	}
	for k := (&Key{Database: from.Database}); r.err == nil; {
		op := r.u8()
		if op == opLast {
			r.next(checksumBytes)
			break
		}
		if r.opcode(op, k) {
			continue
		}
		k.Name = r.string()
		r.value(op, k)
		if r.err != nil {
			return nil, fmt.Errorf("key %.100q: %w", k.Name, r.err)
		}
		k.End = Place{Offset: len(file) - len(r.b), Database: k.Database}
		r.stop(visit(k))
		k = &Key{Database: k.Database}
	}
	return r.b, r.err
}

// header reads the start of a file, and reports whether this package knows its version.
func (r *reader) header() bool {
	header := r.next(fileHeaderBytes)
	r.valkey = string(header) == valkeyHeader
	digits, redis := bytes.CutPrefix(header, []byte("REDIS"))
	version, _ := strconv.Atoi(string(digits)) // 0 for other bytes than digits
	return r.valkey || redis && oldestVersion <= version && version <= maxVersion
}

// opcode reads the data of op, and reports whether it is an opcode. Some concern the next key.
func (r *reader) opcode(op byte, next *Key) bool {
	switch op {
	case opDatabase:
		next.Database = r.length()
	case opExpireMS:
		next.ExpireAtMS = max(r.time(math.MinInt64), 1)
	case opExpire:
		if v := r.next(4); v != nil {
			next.ExpireAtMS = max(1000*int64(binary.LittleEndian.Uint32(v)), 1)
		}
	case opFrequency:
		r.u8()
	case opIdle:
		r.skip("n")
	case opAux:
		r.skip("ss")
	case opResize:
		r.skip("nn")
	case opSlotInfo:
		r.skip("nnn")
	case opExtra:
		if r.valkey {
			r.skip("s*nn")
		} else {
			r.skip("*4m")
		}
	case opFunction:
		r.skip("s")
	case opModuleAux:
		r.skip("nm")
	default:
		return false
	}
	return true
}

// foreignType is a type of values that Millrace does not have.
type foreignType struct {
	name string
	form string // see skip
}

// ExpiringHash is Key.Skipped for a hash of which a field has a time to live.
const ExpiringHash = "hash with field expiry"

var foreignTypes = map[byte]foreignType{
	1:                  {"list", "*s"},
	10:                 {"list", "s"},
	14:                 {"list", "*s"},
	18:                 {"list", "*ns"},
	2:                  {"set", "*s"},
	11:                 {"set", "s"},
	20:                 {"set", "s"},
	7:                  {"module", "nm"},
	9:                  {"zipmap", "s"},
	typeHashMeta:       {ExpiringHash, "8*nss"},
	typeHashListpackEx: {ExpiringHash, "8s"},
}

// skip reads data of a form: n is a length, s a string, 4 and 8 are so many bytes, m is the data of a module, and * a
// number of repetitions of the rest.
func (r *reader) skip(form string) {
	for i, c := range form {
		switch c {
		case 'n':
			r.length()
		case 's':
			r.skipString()
		case '4', '8':
			r.next(uint64(c - '0'))
		case 'm':
			for op := r.length(); op != 0; op = r.length() {
				if op > 5 {
					r.fail("opcode %d in the data of a module", op)
					return
				}
				r.skip("nn48s"[op-1 : op])
			}
		case '*':
			for n := r.length(); n > 0 && r.err == nil; n-- {
				r.skip(form[i+1:])
			}
			return
		}
	}
}

// maxStringBytes is the size of the largest string that Millrace stores. A larger one is not decompressed, because
// 6 MiB of a file can hold a bitmap of 512 MiB.
const maxStringBytes = 4 << 20

// value reads the value of k.
func (r *reader) value(kind byte, k *Key) {
	foreign, ok := foreignTypes[kind]
	if r.valkey && kind >= typeValkeyHash {
		foreign, ok = foreignType{ExpiringHash, "*ss8"}, true
		if kind > typeValkeyHash {
			r.fail("type %d of Valkey", kind)
		}
	}
	if ok {
		k.Skipped = foreign.name
		r.skip(foreign.form)
		return
	}
	start := *r
	if ahead := *r; kind == typeString && ahead.skipString() > maxStringBytes {
		*r, k.TooLarge = ahead, true
		return
	}
	k.Value = r.decode(kind)
	k.Memory = start.budget.Left - r.budget.Left
	k.kind = kind
	k.raw = start.b[:len(start.b)-len(r.b)]
	k.Chunks = func(yield func(*Chunk) bool) {
		again := start // the first reading has found all errors
		for n := again.length(); n > 0 && k.Stream != nil; n-- {
			if c := again.chunk(ID{}); len(c.Entries) > 0 && !yield(&c) {
				return
			}
		}
	}
}

// ReadPayload is Decode for a value of any type and size, also from Valkey 9.
func ReadPayload(name, payload []byte) (*Key, error) {
	n := len(payload) - footerBytes
	r := &reader{budget: Budget{Left: math.MaxInt}, inFile: true}
	r.valkey = n >= 0 && binary.LittleEndian.Uint16(payload[n:]) == valkeyVersion
	if r.valkey {
		r.b, r.err = openUpTo(valkeyVersion, payload)
	} else {
		r.b, r.err = open(payload)
	}
	k := &Key{Name: name}
	kind := r.u8()
	if kind == opExtra && r.opcode(kind, k) {
		kind = r.u8()
	}
	r.value(kind, k)
	return k, r.err
}

// FileWriter writes a file that Redis 7.0 and later load.
type FileWriter struct {
	w   io.Writer
	sum uint64 // as package crc64 keeps it; see checksum
	err error
}

// NewFileWriter begins a file.
func NewFileWriter(w io.Writer) *FileWriter {
	f := &FileWriter{w: w, sum: ^uint64(0)}
	f.put(append(fmt.Appendf(nil, "REDIS%04d", versionStream2), opDatabase, 0))
	return f
}

func (f *FileWriter) put(b []byte) {
	if f.err == nil {
		f.sum = crc64.Update(f.sum, jones, b)
		_, f.err = f.w.Write(b)
	}
}

// Write adds a key. Each pending entry of a stream must have an owner. Its producers and properties are left out.
func (f *FileWriter) Write(k *Key) error {
	if k.ExpireAtMS != 0 {
		f.put(appendTime([]byte{opExpireMS}, k.ExpireAtMS))
	}
	var payload []byte
	switch {
	case k.Stream != nil:
		f.stream(k)
		return f.err
	case k.Hash != nil:
		payload = EncodeHash(k.Hash, false)
	case k.ZSet != nil:
		payload = EncodeZSet(k.ZSet, false)
	default:
		payload = EncodeString(k.String)
	}
	f.put(appendString([]byte{payload[0]}, k.Name))
	f.put(payload[1 : len(payload)-footerBytes])
	return f.err
}

func (f *FileWriter) stream(k *Key) {
	chunks, first := uint64(0), ID{}
	for c := range k.Chunks {
		if chunks++; chunks == 1 {
			first = c.Entries[0].ID
		}
	}
	f.put(appendLength(appendString([]byte{typeStream2}, k.Name), chunks))
	for c := range k.Chunks {
		f.put(appendChunk(nil, c))
	}
	f.put(appendAfterChunks(nil, typeStream2, k.Stream, first))
}

// Close ends the file. It does not close the writer below.
func (f *FileWriter) Close() error {
	f.put([]byte{opLast})
	f.put(binary.LittleEndian.AppendUint64(nil, ^f.sum))
	return f.err
}
