package merged

import (
	"bytes"
	"slices"
	"testing"

	"millrace/internal/format/partition"
	"millrace/state"
)

// Whatever the words are, each ID of a command goes to exactly one part, and each part is a command that a shard knows.
func FuzzDivide(f *testing.F) {
	for _, line := range []string{
		"XACK s g 1-1 1-2 1-1001 7", "XDEL s 1-1 x", "XCLAIM s g c 0 1-1 1-2 JUSTID", "XACKDEL s IDS IDS 2 1-1 1-2 ACKED",
		"XDELEX s IDS 9223372036854775807 1-1", "XNACK s g FAIL IDS 2 1-0 1-999 FORCE", "XSCHED CANCEL s @1-1 name",
		"XTRIM s MAXLEN 0", "XADD s IDMP a b * k v",
	} {
		f.Add([]byte(line))
	}
	l := &partition.Layout{Name: []byte("s"), Field: []byte("k"), Number: 1, Version: 1, Salts: []uint32{5, 6, 7}}
	f.Fuzz(func(t *testing.T, line []byte) {
		argv := bytes.Fields(line)
		if len(argv) == 0 {
			return
		}
		cmd, refusal := state.Lookup(argv)
		if cmd == nil || refusal != nil || !Divides(&cmd.Command) {
			return
		}
		parts, refusal := DivideRest(l, &cmd.Command, argv, nil, 2)
		if (len(parts) == 0) != (refusal != nil) {
			t.Fatalf("%d parts and the refusal %v", len(parts), refusal)
		}
		var at []int
		for _, p := range parts {
			inner := partition.Inner(p.Argv)
			if same, refusal := state.Lookup(inner); same != cmd || refusal != nil || !bytes.Equal(inner[cmd.Keys.First], l.NameOf(p.Partition)) {
				t.Fatalf("partition %d gets %q", p.Partition, inner)
			}
			at = append(at, p.at...)
		}
		slices.Sort(at)
		for i := range at {
			if at[i] != at[0]+i {
				t.Fatalf("the parts have the words %v", at)
			}
		}
	})
}
