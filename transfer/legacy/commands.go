package legacy

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"millrace/internal/protocol/command"
	"millrace/resp"
)

// attend is "_XGROUPATTEND group consumer key…", by which a blocked XREADGROUP of level 1 creates its consumer.
const (
	attend     = "_xgroupattend"
	attendKeys = 3 // index of its first key
)

// run gives a command the effect that it has at level 1.
func (r *replayer) run(argv [][]byte) (err error) {
	switch name := nameOf(argv); name {
	case attend:
		for _, key := range keysOf(argv) { // an XCLAIM of no entry does the same
			if _, err := r.apply(words("XCLAIM", string(key), string(argv[1]), string(argv[2]), "0", "0-0", "JUSTID")); err != nil {
				return err
			}
		}
		return nil
	case "xadd":
		return r.add(argv)
	case "xtrim":
		return r.trim(argv)
	case "xreadgroup":
		return r.readGroup(argv)
	case "rename", "renamenx":
		err = r.checkRename(argv[1])
	case "_flush":
		r.shard.flushed = true
	}
	if err != nil {
		return err
	}
	reply, err := r.apply(argv)
	if nameOf(argv) == "_setting" && !reply.IsErr() && err == nil {
		return r.readSettings()
	}
	return err
}

// isLimit reports whether an error reply is about a bound on size or work.
func isLimit(text string) bool {
	return slices.ContainsFunc([]string{"TRYAGAIN", "too large to be", "too much for", "too many for", "has at most"}, func(s string) bool { return strings.Contains(text, s) })
}

// readSettings notes the machine's settings.
func (r *replayer) readSettings() error {
	reply, err := r.apply(words("_settings"))
	for pair := range slices.Chunk(reply.Elems, 2) {
		if i := slices.Index(settingNames[:], string(pair[0].Str)); i >= 0 {
			r.shard.settings[i], _ = strconv.ParseUint(string(pair[1].Str), 10, 64) // the machine has printed it
		}
	}
	return err
}

// checkRename returns an error if level 1 may have refused to rename a key, which it does above 100,000 records or 16 MiB.
func (r *replayer) checkRename(key []byte) error {
	length, err := r.apply(words("XLEN", string(key)))
	if err != nil {
		return err
	}
	usage, err := r.apply(words("MEMORY", "USAGE", string(key), "SAMPLES", "0"))
	if err == nil && (length.Int > 20_000 || usage.Int > 8<<20) {
		return inexact("the RENAME of a large stream")
	}
	return err
}

// longTrim is the work, in the machine's units, above which the trim of an XADD may have ended early.
const longTrim = 1000

// add runs XADD. IDMPAUTO gets the hash of level 1, by which the state knows earlier entries.
func (r *replayer) add(argv [][]byte) error {
	auto, id := 0, 2 // indexes of IDMPAUTO and of the ID
	trim := [][]byte{[]byte("XTRIM"), argv[1]}
	for id+1 < len(argv) {
		option := strings.ToUpper(string(argv[id]))
		n := addOptions[option]
		if n == 0 {
			break
		}
		if next := string(argv[id+1]); (option == "MAXLEN" || option == "MINID") && (next == "=" || next == "~") {
			n++
		}
		if option == "IDMPAUTO" {
			auto = id
		} else if option != "IDMP" && option != "NOMKSTREAM" {
			trim = append(trim, argv[id:min(id+n, len(argv))]...)
		}
		id += n
	}
	if auto > 0 && id < len(argv) {
		argv = slices.Concat(argv[:auto], [][]byte{[]byte("IDMP"), argv[auto+1], autoIID(argv[id+1:])}, argv[auto+2:])
	}
	reply, err := r.apply(argv)
	if err == nil && !reply.IsErr() && r.machine.Spent() > longTrim && !approximate(trim) {
		return r.trim(trim)
	}
	return err
}

// addOptions has the number of words of each option of XADD at level 1.
var addOptions = map[string]int{"NOMKSTREAM": 1, "KEEPREF": 1, "DELREF": 1, "ACKED": 1, "IDMPAUTO": 2, "IDMP": 3, "MAXLEN": 2, "MINID": 2, "LIMIT": 2}

// trim runs XTRIM. Today's ends after a bounded amount of work, so an exact one is repeated until it deletes nothing.
func (r *replayer) trim(argv [][]byte) error {
	for {
		deleted, err := r.apply(argv)
		if err != nil || deleted.Int < longTrim || approximate(argv) {
			return err
		}
	}
}

func approximate(trim [][]byte) bool {
	return slices.ContainsFunc(trim[2:], func(word []byte) bool { return string(word) == "~" })
}

// An XREADGROUP of level 1 ends at 65,536 entries or 64 MiB, and today's at 10,000 entries or 1 MiB. The
// levels measure a reply differently, so a reply of half the bytes counts as one that may have met the bound.
const (
	oldReadEntries, oldReadBytes = 1 << 16, 64 << 20 / 2
	readEntries, readBytes       = 10_000, 1 << 20 / 2
)

// delivery counts the entries in replies of XREADGROUP.
type delivery struct {
	byKey   map[string]int64
	entries int64
	bytes   int
}

func (d *delivery) add(reply resp.Value) {
	d.bytes += len(resp.Encode(reply, 2))
	for _, row := range reply.Elems {
		n := int64(len(row.Elems[1].Elems))
		d.byKey[string(row.Elems[0].Str)] += n
		d.entries += n
	}
}

// readGroup runs XREADGROUP, and goes on with more of them if it has ended earlier than at level 1.
func (r *replayer) readGroup(argv [][]byte) error {
	reply, err := r.apply(argv)
	got := delivery{byKey: make(map[string]int64)}
	if got.add(reply); err != nil || got.entries < readEntries && got.bytes < readBytes {
		return err
	}
	a, _ := command.ParseRead(argv, true) // it has run
	if a.Claims || a.MaxSize > 0 || slices.ContainsFunc(a.IDs, func(id []byte) bool { return string(id) != ">" }) {
		return inexact("an XREADGROUP of very many pending entries")
	}
	most := min(cmp.Or(a.MaxCount, oldReadEntries), oldReadEntries)
	for _, key := range a.Keys {
		for {
			left := min(most-got.entries, cmp.Or(a.Count, most)-got.byKey[string(key)])
			if left <= 0 {
				break
			}
			more := words("XREADGROUP", "GROUP", string(a.Group), string(a.Consumer), "COUNT", fmt.Sprint(left))
			if a.NoAck {
				more = append(more, []byte("NOACK"))
			}
			if reply, err = r.apply(append(more, words("STREAMS", string(key), ">")...)); err != nil {
				return err
			}
			if got.add(reply); got.bytes > oldReadBytes {
				return inexact("an XREADGROUP with a very large reply")
			}
			if len(reply.Elems) == 0 {
				break
			}
		}
	}
	return nil
}
