package rdb

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"iter"
	"math"
	"slices"
	"strconv"
)

// A file. The checksum is that of a payload; 0 stands for none. Versions 1 to 4 end without one.
//
//	"REDIS", version: 4 digits, { opcode, its data | type, key, value } …, 0xFF, checksum u64 LE
//
// Valkey 9 begins with "VALKEY" and three digits instead. The numbers from 22 to 243 mean other things in its files than in those of Redis.
// Types and opcodes keep their numbers in later versions, so a file of any version is read up to the first unknown number.
const (
	fileHeaderBytes = 9
	oldestVersion   = 1
	checksumVersion = 5
	valkeyVersion   = 80 // the first with that header

	// Types are numbered from 0 up, and opcodes from 255 down.
	lowestOpcode = 128

	opTemplate  = 242 // Redis 8.10: see template.go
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
)

// ErrUnknown is wrapped by the error for a type of value, or an opcode, that this package does not know.
// A value does not state its size, so no key after such a one can be found. It is an ErrFormat too.
var ErrUnknown = badFormat("unknown to this version of millrace")

// Place is a place between two keys of a file. The zero value is its start.
type Place struct {
	Offset   int    `json:"offset"`   // in bytes
	Database uint64 `json:"database"` // the one that is selected there
}

// Key is a key in a file. Of a stream, Value has at most the first and the last chunk, and of a list at most the first element.
type Key struct {
	Name       []byte
	Database   uint64
	ExpireAtMS int64 // 0: never
	// Skipped names the type of a value that Millrace does not have, such as "module". Then there is no Value.
	Skipped string
	// Damage says why a value is inconsistent, such as a hash that has a field twice. Then Skipped names its type.
	Damage error
	// TooLarge marks a string, or a list with an element, of more than maxStringBytes. Then there is no Value.
	TooLarge bool
	Value
	// Chunks yields all chunks of a stream, one at a time. It may be called several times.
	Chunks iter.Seq[*Chunk]
	// Elements yields all elements of a list, and is nil for other types. It may be called several times.
	Elements iter.Seq[[]byte]
	// End is the place after the key, if it was read from a file.
	End Place

	kind   byte
	raw    []byte
	recode bool // RESTORE may refuse raw
}

// Payload returns the value of a key that was read, for RESTORE.
func (k *Key) Payload() []byte {
	switch {
	case !k.recode:
		return seal(append([]byte{k.kind}, k.raw...), versionStream5)
	case k.Hash != nil:
		return EncodeHash(k.Hash, false)
	case k.ZSet != nil:
		return EncodeZSet(k.ZSet, false)
	case k.Set != nil:
		return EncodeSet(k.Set, false)
	case k.Elements != nil:
		return EncodeList(slices.Collect(k.Elements))
	}
	s := *k.Stream // without its deleted entries, its chunks are in order, and their counts are right
	s.Chunks = nil
	for c := range k.Chunks {
		s.Chunks = append(s.Chunks, *c)
	}
	return EncodeStream(&s)
}

// ReadFile calls visit with each key of a file after from, which is zero or the End of one of its keys. The file may be mapped into
// memory; keys share that memory. It returns the bytes after the file. It does not compare the checksum: CheckFile does.
func ReadFile(file []byte, from Place, visit func(*Key) error) (rest []byte, err error) {
	r := openFile(file)
	if from.Offset > fileHeaderBytes && r.err == nil {
		r.preamble()
		r.b = file
		r.next(uint64(from.Offset))
	}
	for k := (&Key{Database: from.Database}); r.err == nil; {
		op := r.u8()
		if op == opLast {
			if r.version >= checksumVersion {
				r.next(checksumBytes)
			}
			break
		}
		if r.opcode(op, k) {
			continue
		}
		offset := len(file) - len(r.b) - 1
		if op >= lowestOpcode && r.err == nil {
			return nil, fmt.Errorf("at byte %d of a file that begins with %.9s: %w: the opcode %d", offset, file, ErrUnknown, op)
		}
		if k.Name = r.string(); r.err == nil {
			r.value(op, k)
		}
		if r.err != nil {
			return nil, fmt.Errorf("key %.100q of database %d, at byte %d: %w", k.Name, k.Database, offset, r.err)
		}
		k.End = Place{Offset: len(file) - len(r.b), Database: k.Database}
		r.stop(visit(k))
		k = &Key{Database: k.Database}
	}
	return r.b, r.err
}

// openFile returns a reader that has read the header of a file.
func openFile(file []byte) *reader {
	r := &reader{b: file, budget: Budget{Left: math.MaxInt}, inFile: true}
	magic, oldest := "REDIS", oldestVersion
	if r.valkey = bytes.HasPrefix(file, []byte("VALKEY")); r.valkey {
		magic, oldest = "VALKEY", valkeyVersion
	}
	digits, found := bytes.CutPrefix(file[:min(len(file), fileHeaderBytes)], []byte(magic))
	r.version, _ = strconv.Atoi(string(digits)) // 0 for other bytes than digits
	if !found || r.version < oldest {
		r.fail("a file begins with %.9q, and not with REDIS%04d, VALKEY%03d or a later version", file, oldestVersion, valkeyVersion)
	}
	r.next(fileHeaderBytes)
	return r
}

// preamble reads the opcodes before the first key, and the type of that key.
func (r *reader) preamble() {
	for more := true; more; {
		more = r.opcode(r.u8(), new(Key))
	}
}

// SelectedDatabase returns the database in which the commands run that follow a snapshot, until one of them is SELECT.
// A master begins with SELECT, but a replica passes on the commands of its master as they come.
func SelectedDatabase(file []byte) (uint64, error) {
	r := openFile(file)
	r.preamble()
	return r.selected, r.err
}

// aux reads a named remark about the file.
func (r *reader) aux() {
	if string(r.string()) != "repl-stream-db" {
		r.skipString()
		return
	}
	text := r.string()
	n, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil {
		r.fail("repl-stream-db is %.20q", text)
	}
	r.selected = uint64(max(n, 0)) // Redis 4.0 may write -1, and then sends SELECT first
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
		r.aux()
	case opTemplate:
		if r.valkey {
			return false
		}
		r.template()
	case opResize:
		r.skip("nn")
	case opSlotInfo:
		r.skip("nnn")
	case opExtra:
		if r.valkey {
			r.skip("s(nn)")
		} else {
			r.skip("(4m)")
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

// maxStringBytes is the size of the largest string that Millrace stores. A larger one is not decompressed, because
// 6 MiB of a file can hold a bitmap of 512 MiB.
const maxStringBytes = 16 << 20

// value reads the value of k. It passes over a value that Millrace does not have, or that is inconsistent.
func (r *reader) value(kind byte, k *Key) {
	t, known := r.typeOf(kind)
	if !known {
		r.stop(fmt.Errorf("%w: it has the type %d", ErrUnknown, kind))
		return
	}
	if t.foreign {
		k.Skipped = t.name
		r.skip(t.form)
		return
	}
	r.recode = false
	start := *r
	if ahead := *r; kind == typeString && ahead.skipString() > maxStringBytes || isListType(kind) && ahead.skipList(kind) > maxStringBytes {
		*r, k.TooLarge = ahead, true
		return
	}
	v := r.decodeInFile(kind)
	if err := r.err; err != nil {
		*r = start
		r.skip(t.form)
		if k.Skipped = t.name; errors.Is(err, ErrFieldTTL) {
			k.Skipped = ExpiringHash
		} else {
			k.Damage = err
		}
		return
	}
	k.Value = v
	k.Memory = start.budget.Left - r.budget.Left
	k.kind, k.recode = kind, r.recode
	k.raw = start.b[:len(start.b)-len(r.b)]
	if v.List != nil {
		k.Elements = func(yield func([]byte) bool) {
			again := start
			again.elements(kind)(yield)
		}
	}
	k.Chunks = func(yield func(*Chunk) bool) {
		again := start // the first reading has found all errors
		for n := again.length(); n > 0 && k.Stream != nil; n-- {
			if c := again.chunk(ID{}); len(c.Entries) > 0 && !yield(&c) {
				return
			}
		}
	}
}

// decodeInFile is decode with the types that RESTORE does not take.
func (r *reader) decodeInFile(kind byte) Value {
	switch kind {
	case typeHashZipmap:
		return r.recodedHash(r.zipmap())
	case typeTemplateListpack, typeTemplateArray:
		return r.recodedHash(r.templateHash(kind))
	}
	return r.decode(kind)
}

// recodedHash checks and counts the fields of a hash whose type RESTORE does not take.
func (r *reader) recodedHash(fields []Field) Value {
	p := pairs{r: r}
	for _, f := range fields {
		p.add(f.Name, f.Value)
	}
	if len(fields) == 0 {
		r.fail("an empty hash")
	}
	r.recode = true
	return Value{Hash: fields}
}

// ReadPayload is Decode for a value of any size and version, also from Valkey 9. Types keep their numbers in later
// versions, so only a new type is ErrUnknown.
func ReadPayload(name, payload []byte) (*Key, error) {
	n := len(payload) - footerBytes
	r := &reader{budget: Budget{Left: math.MaxInt}, inFile: true}
	r.valkey = n >= 0 && binary.LittleEndian.Uint16(payload[n:]) >= valkeyVersion
	r.b, r.err = openUpTo(math.MaxUint16, payload)
	k := &Key{Name: name}
	kind := r.u8()
	if kind == opExtra && r.opcode(kind, k) {
		kind = r.u8()
	}
	if r.err == nil {
		r.value(kind, k)
	}
	return k, r.err
}

// FileWriter writes a file that Redis 7.0 and later load.
type FileWriter struct {
	// ShortForm writes for Valkey 9.1 and the newest Redis. They differ from older servers in the bytes that follow a
	// field or a value of a stream that has exactly 16,378 or 2,097,146 bytes, and each kind refuses the form of the other.
	ShortForm bool
	// FormMattered says whether the last key had such a field or value.
	FormMattered bool

	w        io.Writer
	sum      uint64 // as package crc64 keeps it; see checksum
	database uint64 // of the last key
	err      error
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
	f.FormMattered = false
	if k.Database != f.database {
		f.database = k.Database
		f.put(appendLength([]byte{opDatabase}, k.Database))
	}
	if k.ExpireAtMS != 0 {
		f.put(appendTime([]byte{opExpireMS}, k.ExpireAtMS))
	}
	var payload []byte
	switch {
	case k.Stream != nil:
		f.stream(k)
		return f.err
	case k.Elements != nil:
		f.list(k)
		return f.err
	case k.Set != nil:
		payload = EncodeSet(k.Set, false)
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
		w := beginListpack(nil)
		w.short = f.ShortForm
		f.put(w.appendChunk(nil, c))
		f.FormMattered = f.FormMattered || w.twoForms
	}
	f.put(appendAfterChunks(nil, typeStream2, k.Stream, first))
}

// Close ends the file. It does not close the writer below.
func (f *FileWriter) Close() error {
	f.put([]byte{opLast})
	f.put(binary.LittleEndian.AppendUint64(nil, ^f.sum))
	return f.err
}
