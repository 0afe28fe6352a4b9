package test

import (
	"fmt"
	"testing"
	"time"

	"millrace/internal/format/partition"
)

const lettersOfG = "XGROUP CFGSET s g MAX-DELIVERIES 1 ACK-TIMEOUT 1s DEAD-LETTER {s}:dead"

// spend adds an entry to partition p of s, lets its only delivery fail, and returns its ID.
func (r *changeRig) spend(p int) string {
	r.t.Helper()
	id := r.add(keyIn(p, r.layout("s").Len()))
	r.settle(0)
	r.expect(p, readAsG, id)
	r.settle(2 * time.Second)
	return id
}

func TestLettersOfPartitions(t *testing.T) {
	r := newChangeRig(t)
	r.change("XPART CREATE s 2 BY k", "XGROUP CREATE s g 0 ORDERED k", lettersOfG, lettersOfG,
		"XPART SCALE {s}:dead 4 -> ERR this stream takes the dead letters of 's' and scales with it", "XPART SCALE s 4")
	id := r.spend(3)
	r.expect(3, "XINFO GROUPS @s POLICY", "dead-letter {s}:dead")
	r.expect(3, "XRANGE @{s}:dead - +", "_dead-stream s _dead-id "+id)
	letter := string(r.on("s", 3, "XRANGE @{s}:dead - +").Elems[0].Elems[0].Str)
	if letter[len(letter)-2:] != "-3" {
		t.Errorf("the letter has the ID %s", letter)
	}
	r.expect(3, "XREPLAY @{s}:dead @s IDS 1 "+letter, "1")
	r.expect(3, readAsG, id)
	r.settle(2 * time.Second)

	r.change("DEL {s}:dead -> 1")
	r.expect(3, "XLEN @{s}:dead", "0")
	r.spend(3)
	r.change("XPART SCALE s 8")
	r.spend(7)
	r.expect(3, "XLEN @{s}:dead", "1")
	r.expect(7, "XLEN @{s}:dead", "1")

	r.change("XGROUP CFGSET s g DEAD-LETTER OFF", "XPART SCALE s 16", lettersOfG+" -> BUSYKEY this DEAD-LETTER stream has 8 partitions, and its source has 16")
	r.wantNames(17 + 9)
	r.change("DEL {s}:dead -> 1")
	r.wantNames(17)
}

// A letter or a replay of an entry from before a SCALE stays in the old partition, where no newer entry of its key could replace it.
func TestCompactRefusesLateEntriesOfMovedKeys(t *testing.T) {
	const refused = " COMPACT k -> ERR COMPACT is not possible while"
	r := newChangeRig(t)
	r.change("XPART CREATE s 2 BY k", "XGROUP CREATE s g 0")
	old := r.add(keyIn(3, 4))
	r.change("XPART SCALE s 4", lettersOfG)
	r.expect(1, readAsG, old)
	r.settle(2 * time.Second)
	r.change("XCFGSET {s}:dead" + refused)

	letter := string(r.on("s", 1, "XRANGE @{s}:dead - +").Elems[0].Elems[0].Str)
	r.expect(1, "XDEL @s "+old, "1")
	r.expect(1, "XREPLAY @{s}:dead @s READD IDS 1 "+letter, "2")
	r.change("XCFGSET s"+refused, "XCFGSET {s}:dead COMPACT k")
	r.expect(1, "XTRIM @s MAXLEN 0", "1")
	r.add(keyIn(1, 4))
	r.change("XCFGSET s COMPACT k")
}

func TestLetterMakesNoOrdinaryStream(t *testing.T) {
	r := newChangeRig(t)
	r.change("XPART CREATE s 1 BY k", "XGROUP CREATE s g 0", lettersOfG, "XGROUP CFGSET s g DEAD-LETTER OFF")
	r.change(lettersOfG)
	id := r.add("a")
	r.expect(0, readAsG, id)
	off := r.begin("XGROUP CFGSET s g DEAD-LETTER OFF") // the partition does not know yet
	r.change("DEL {s}:dead -> 1")
	r.Sleep(2 * time.Second)
	r.RunDue()
	r.wantNames(2)
	r.expect(0, "XPENDING @s g", id)
	r.finish(off)
}

func TestFamilies(t *testing.T) {
	r := newChangeRig(t)
	r.Run("XADD {t}plain * a b")
	for _, name := range []string{"{t}a", "{t}b", "{t}other"} {
		r.change("XPART CREATE "+name+" 2 BY k", "XGROUP CREATE "+name+" g 0")
	}
	r.Run("SET " + string(partition.Name([]byte("{t}taken"), 1, r.layout("{t}a").Salts[1])) + " v")
	r.change(
		"XPART CREATE {t}wide 4 BY k",
		"XGROUP CFGSET {t}a g DEAD-LETTER elsewhere -> CROSSSLOT",
		"XGROUP CFGSET {t}a none DEAD-LETTER {t}new -> NOGROUP",
		"XGROUP CFGSET {t}a g DEAD-LETTER {t}plain -> BUSYKEY",
		"XGROUP CFGSET {t}a g DEAD-LETTER {t}wide -> BUSYKEY",
		"XGROUP CFGSET {t}a g DEAD-LETTER {t}taken -> BUSYKEY",
	)
	r.wantNames(2 + 3*3 + 5)
	r.change(
		"XGROUP CFGSET {t}a g DEAD-LETTER {t}b",
		"XGROUP CFGSET {t}other g DEAD-LETTER {t}b -> BUSYKEY this DEAD-LETTER stream takes the letters of '{t}a'",
		"XGROUP CFGSET {t}b g DEAD-LETTER {t}a -> ERR DEAD-LETTER must not lead back",
		"XGROUP CFGSET {t}b g DEAD-LETTER {t}c",
	)
	begun := r.begin("XGROUP CREATE {t}c g 0")
	r.change("XPART SCALE {t}a 6 -> busy")
	r.finish(begun)
	r.change("XPART SCALE {t}a 6")
	if n := r.layout("{t}c").Len(); n != 6 {
		t.Errorf("the end of the chain has %d partitions", n)
	}
	for i := 3; i <= 32; i++ {
		line := fmt.Sprintf("XGROUP CFGSET {t}b g%d DEAD-LETTER {t}%d", i, i)
		if i == 32 {
			line += " -> ERR DEAD-LETTER links at most 32"
		}
		r.change(fmt.Sprintf("XGROUP CREATE {t}b g%d 0", i), line)
	}
	r.change("DEL {t}a -> 1", "XPART SCALE {t}b 12")
}

// A split changes where new partitions go, but streams that DEAD-LETTER may link still get the same slots.
func TestLettersAfterSplit(t *testing.T) {
	const create, group = "XPART CREATE s 4 BY k", "XGROUP CREATE s g 0"
	for name, test := range map[string]struct{ before, after []string }{
		"source anew":   {[]string{create, group, lettersOfG}, []string{"DEL s -> 1", create, group}},
		"scaled anew":   {[]string{create, group, lettersOfG, "XPART SCALE s 8"}, []string{"DEL s -> 1", create, "XPART SCALE s 8", group}},
		"larger anew":   {[]string{create, group, lettersOfG}, []string{"DEL s -> 1", "XPART CREATE s 8 BY k", "XPART SCALE {s}:dead 8", group}},
		"letters first": {[]string{"XPART CREATE {s}:dead 4 BY k"}, []string{create, group}},
		"letters later": {[]string{create, group}, []string{"XPART CREATE {s}:dead 4 BY k"}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newChangeRig(t)
			r.change(test.before...)
			r.Split(0, r.Shards[0].Last/2+1)
			r.change(append(test.after, lettersOfG)...)
			r.expect(3, "XRANGE @{s}:dead - +", "_dead-id "+r.spend(3))
		})
	}
}
