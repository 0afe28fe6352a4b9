package script

import (
	"crypto/sha1"
	"encoding/binary"
	"fmt"
	"slices"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
)

// A shard keeps its scripts under the system keys of its first slot, so FLUSHALL leaves them alone.
//
//	key                       value
//	'S'                       the directory: version u8 = 1, and for each script, the oldest first:
//	                          +-------------+--------------+-------------------------------+
//	                          | SHA-1, 20 B | size uvarint | u8: 1 if SCRIPT LOAD kept it  |
//	                          +-------------+--------------+-------------------------------+
//	'S', SHA-1 20 B           the source of a script
//	'T'                       version u8 = 1, and the parameter script-budget u8
//
// A shard without scripts has no directory. A run of a stored script does not read it.
const (
	formatVersion = 1

	// maxStoredScripts and maxStoredBytes bound the scripts of a shard. BullMQ needs about 50, with 300 KB.
	maxStoredScripts = 2048
	maxStoredBytes   = 4 << 20
)

// digest is the SHA-1 of the source of a script.
type digest = [sha1.Size]byte

func shaOf(source []byte) digest { return sha1.Sum(source) } //nolint:gosec // see the import

// storedScript is a line of the directory.
type storedScript struct {
	sha    digest
	size   int
	loaded bool // by SCRIPT LOAD, so it is never evicted
}

type directory []storedScript

func directoryKey(firstSlot uint16) []byte { return kv.SystemKey(firstSlot, kv.SystemScripts) }

func sourceKey(firstSlot uint16, sha digest) []byte {
	return append(directoryKey(firstSlot), sha[:]...)
}

func (d directory) encode() []byte {
	b := append(make([]byte, 0, 1+len(d)*(sha1.Size+4)), formatVersion)
	for _, s := range d {
		b = append(binary.AppendUvarint(append(b, s.sha[:]...), uint64(s.size)), 0)
		if s.loaded {
			b[len(b)-1] = 1
		}
	}
	return b
}

func decodeDirectory(b []byte) (d directory, err error) {
	r := keyspace.NewReader(b)
	if v := r.U8(); v != formatVersion {
		return nil, fmt.Errorf("stream: directory of scripts has version %d: not known here", v)
	}
	for len(r.Rest) > sha1.Size && len(d) < maxStoredScripts {
		s := storedScript{sha: digest(r.Rest)}
		r.Rest = r.Rest[sha1.Size:]
		s.size, s.loaded = int(min(r.Uvarint(), maxStoredBytes)), r.U8() == 1
		d = append(d, s)
	}
	return d, r.Err("directory of scripts", nil)
}

func loadDirectory(r kv.Reader, firstSlot uint16) (directory, error) {
	b, ok, err := r.Get(directoryKey(firstSlot))
	if err != nil || !ok {
		return nil, err
	}
	return decodeDirectory(b)
}

// makeRoom returns d without as many of its oldest scripts as a new one of some size needs, and these scripts. Loaded
// ones stay. ok is false if that is not enough.
func (d directory) makeRoom(size int) (kept, evicted directory, ok bool) {
	count := len(d) + 1
	for _, s := range d {
		size += s.size
	}
	fits := func() bool { return count <= maxStoredScripts && size <= maxStoredBytes }
	for _, s := range d {
		if fits() || s.loaded {
			kept = append(kept, s)
			continue
		}
		evicted, count, size = append(evicted, s), count-1, size-s.size
	}
	return kept, evicted, fits()
}

func decodeBudgetFactor(b []byte) (int, error) {
	if len(b) != 2 || b[0] != formatVersion || b[1] < 1 || b[1] > maxBudgetFactor {
		return 0, fmt.Errorf("stream: script-budget is stored as %x: not known here", b)
	}
	return int(b[1]), nil
}

// Split gives the child shard that begins at a slot the scripts of its parent.
func Split(b kv.Batch, firstSlot, at uint16) error {
	d, err := loadDirectory(b, firstSlot)
	if err != nil || len(d) == 0 {
		return err
	}
	for _, script := range d {
		source, _, err := b.Get(sourceKey(firstSlot, script.sha))
		if err = keyspace.FirstError(err, b.Set(sourceKey(at, script.sha), source)); err != nil {
			return fmt.Errorf("stream: copy script %x: %w", script.sha, err)
		}
	}
	return b.Set(directoryKey(at), d.encode())
}

// Records describes the system keys of scripts.
var Records = keyspace.SystemRecords{Tags: []byte{kv.SystemScripts, kv.SystemScriptBudget}, PrintKey: printKey, PrintValue: printValue}

func printKey(key []byte) string {
	if key[4] == kv.SystemScripts && len(key) > keyspace.SystemPrefixLen {
		return fmt.Sprintf("script slot=%d %x", binary.BigEndian.Uint16(key), key[keyspace.SystemPrefixLen:])
	}
	return keyspace.PrintKey(key, nil)
}

func printValue(key, value []byte) (string, error) {
	switch {
	case key[4] == kv.SystemScriptBudget:
		factor, err := decodeBudgetFactor(value)
		return fmt.Sprintf("script-budget=%d", factor), err
	case len(key) > keyspace.SystemPrefixLen:
		return fmt.Sprintf("%q", value), nil
	}
	d, err := decodeDirectory(value)
	text := fmt.Appendf(nil, "scripts=%d", len(d))
	for _, s := range d {
		text = fmt.Appendf(text, "; %x size=%d loaded=%t", s.sha, s.size, s.loaded)
	}
	return string(text), err
}

// Check compares the scripts of a shard with their directory, which comes first.
type Check struct {
	unseen directory
}

// Add takes a record with a tag of scripts, from the shard that begins at firstSlot.
func (c *Check) Add(firstSlot uint16, key, value []byte) (err error) {
	switch {
	case binary.BigEndian.Uint16(key) != firstSlot:
		return fmt.Errorf("%s: not in the first slot of the shard", printKey(key))
	case key[4] == kv.SystemScriptBudget:
		_, err = decodeBudgetFactor(value)
		return err
	case len(key) == len(directoryKey(firstSlot)):
		c.unseen, err = decodeDirectory(value)
		return err
	}
	sha := shaOf(value)
	i := slices.IndexFunc(c.unseen, func(s storedScript) bool { return s.sha == sha && s.size == len(value) })
	if i < 0 || string(key) != string(sourceKey(firstSlot, sha)) {
		return fmt.Errorf("%s: not the script that its key and the directory name", printKey(key))
	}
	c.unseen = slices.Delete(c.unseen, i, i+1)
	return nil
}

// Finish returns an error if the directory lists a script that has no source.
func (c *Check) Finish() error {
	if len(c.unseen) > 0 {
		return fmt.Errorf("stream: script %x is in the directory, but has no source", c.unseen[0].sha)
	}
	return nil
}
