package test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"millrace/internal/format/cold"
	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/state"
	"millrace/state/statetest"
)

// agedRig returns a rig whose stream s has the entries 1-0 to n-0, all beyond its LOCAL-MAXAGE. Blocks will have four entries.
func agedRig(t *testing.T, n int) *coldRig {
	t.Helper()
	r := newColdRig(statetest.NewRig(t))
	r.blockEntries = 4
	r.age("s", 1, n)
	return r
}

// age adds the entries first-0 to last-0 to a stream, and lets them pass its LOCAL-MAXAGE.
func (r *coldRig) age(name string, first, last int) {
	r.T.Helper()
	var adds [][][]byte
	for i := first; i <= last; i++ {
		adds = append(adds, statetest.Argv("XADD", name, fmt.Sprint(i, "-0"), "f", fmt.Sprint("value-", i, ".")))
	}
	for some := range slices.Chunk(adds, 1000) {
		r.Apply(some...)
	}
	r.wantReply("XCFGSET "+name+" LOCAL-MAXAGE 10s", "OK")
	settle(r.Rig, 0)
	settle(r.Rig, 60_000)
}

func (r *coldRig) wantReply(line, want string) {
	r.T.Helper()
	if got := r.show(line); !strings.Contains(got, want) {
		r.T.Fatalf("%s: %s, want %s", line, got, want)
	}
}

// wantIDs checks the entries of s in both directions, by the first numbers of their IDs.
func (r *coldRig) wantIDs(want string) {
	r.T.Helper()
	for _, line := range []string{"XRANGE s - +", "XREVRANGE s + -"} {
		var got []string
		for _, e := range r.do(line).Elems {
			got = append(got, strings.TrimSuffix(string(e.Elems[0].Str), "-0"))
		}
		if line[2] == 'E' {
			slices.Reverse(got)
		}
		if strings.Join(got, " ") != want || r.do("XLEN s").Int != int64(len(got)) {
			r.T.Fatalf("%s: %v, XLEN %s; want %s", line, got, r.show("XLEN s"), want)
		}
	}
	if err := state.Check(r.Reader(), 0, kv.Slots-1); err != nil {
		r.T.Fatal(err)
	}
}

// wantObjects checks that the bucket has n objects, and that the manifests have the same.
func (r *coldRig) wantObjects(n int) {
	r.T.Helper()
	segments := r.segments()
	for _, s := range segments {
		if r.objects[s.Object] == nil {
			r.T.Fatalf("the bucket lacks %s", s.Object)
		}
	}
	if len(r.objects) != n || len(segments) != n {
		r.T.Fatalf("%d objects and %d segments, want %d", len(r.objects), len(segments), n)
	}
}

func TestCommandsDuringAnUpload(t *testing.T) {
	for _, tc := range []struct {
		lines     string
		committed bool
		want      string
	}{
		{"XLEN s", true, "1 2 3 4 5 6 7 8 9 10"},
		{"XADD s 11-0 f v", true, "1 2 3 4 5 6 7 8 9 10 11"},
		{"XDEL s 1-0 3-0 10-0", true, "2 4 5 6 7 8 9"},
		{"XDEL s 5-0 6-0 7-0 8-0", true, "1 2 3 4 9 10"},
		{"XTRIM s MINID 7; XADD s 11-0 f v; XDEL s 8-0", true, "7 9 10 11"},
		{"XTRIM s MAXLEN 0; XADD s 11-0 f v", false, "11"},
		{"XTRIM s MAXLEN 0; XSETID s 2-0; XADD s 3-0 f new", false, "3"},
		{"DEL s; XADD s 2-0 f v", false, "2"},
		{"_FLUSH; XADD s 2-0 f v", false, "2"},
		{"RENAME s {s}other; RENAME {s}other s", true, "1 2 3 4 5 6 7 8 9 10"},
	} {
		t.Run(tc.lines, func(t *testing.T) {
			r := agedRig(t, 10)
			u := r.begin("s", 0)
			r.put(u)
			for line := range strings.SplitSeq(tc.lines, "; ") {
				if v := r.do(line); v.IsErr() {
					t.Fatalf("%s: %s", line, v.Str)
				}
			}
			if got := r.commit(u); got != tc.committed {
				t.Fatalf("committed: %v", got)
			}
			r.wantIDs(tc.want)
			r.keep(0)
			r.wantIDs(tc.want)
			r.do("DEL s")
			r.keep(0)
			r.wantObjects(0)
		})
	}
}

// The segment would end behind the stream's last ID, so that a new entry would count as cold and deleted.
func TestSetIDIntoAnUploadEndsIt(t *testing.T) {
	r := agedRig(t, 10)
	u := r.begin("s", 0)
	r.put(u)
	r.wantReply("XDEL s 9-0 10-0", ":2")
	r.wantReply("XSETID s 10-0 MAXDELETEDID 1-0", "OK")
	r.wantReply("XSETID s 8-0", "OK")
	r.commit(u)
	r.wantReply("XADD s 9-0 f new", "9-0")
	r.wantIDs("1 2 3 4 5 6 7 8 9")
	settle(r.Rig, 60_000)
	r.keep(0)
	r.wantIDs("1 2 3 4 5 6 7 8 9")
	r.wantObjects(1)
}

// The gaps of a block grow with each deletion. If each one wrote them, the batch would take 12 MB for this one block.
func TestCallWritesGapsOnce(t *testing.T) {
	r := agedRig(t, cold.BlockEntries)
	r.blockEntries = 0
	r.keep(0)
	r.load(r.segments()[0].Refs())
	del, exec := statetest.Argv("XDEL", "s"), [][][]byte{}
	for i := 2; i < cold.BlockEntries; i += 2 {
		id := fmt.Sprint(i, "-0")
		del, exec = append(del, []byte(id)), append(exec, statetest.Argv("XDEL", "s", id))
	}
	for _, call := range [][][][]byte{{del}, exec} {
		b := r.DB.NewIndexedBatch()
		_, refusal, err := state.New(0, kv.Slots-1).Apply(pebblekv.NewBatch(b), r.NowMS, call)
		if err != nil || refusal != nil || b.Len() > 100_000 {
			t.Errorf("%d commands write %d bytes: %v, %v", len(call), b.Len(), refusal, err)
		}
		b.Close()
	}
	r.Apply(del)
	r.wantReply("XRANGE s 4093 +", `[["4093-0", ["f", "value-4093."]], ["4095-0", `)
	r.Check(t)
}

func TestDeposedLeaderCannotCommit(t *testing.T) {
	r := agedRig(t, 6)
	old := r.begin("s", 0)
	r.put(old)
	fresh := r.begin("s", 0)
	if r.commit(old) || !r.put(fresh) || !r.commit(fresh) || r.commit(fresh) {
		t.Fatal("not exactly the first commit of the newer upload has counted")
	}
	r.keep(0)
	r.wantObjects(1)
	r.wantIDs("1 2 3 4 5 6")
}

func TestCommitOfOtherEntriesIsRefused(t *testing.T) {
	r := agedRig(t, 12)
	u := r.begin("s", 0)
	r.put(u)
	rows := slices.Delete(slices.Clone(u.rows), 1, 2)
	if _, err := cold.ParseCommit(r.write(cold.CommitCommand(u.name, u.object, rows))[0]); err == nil {
		t.Fatal("a segment without a block was committed")
	}
	r.wantIDs("1 2 3 4 5 6 7 8 9 10 11 12")
	if r.fetches != 0 {
		t.Fatal("entries are cold")
	}
}

func TestRewriteRemovesDeletedValues(t *testing.T) {
	const graceMS = 5000
	r := agedRig(t, 12)
	r.keep(graceMS)
	stored := func(value string) bool {
		for _, s := range r.segments() {
			for _, ref := range s.Refs() {
				b, err := ref.Decode(r.fetch(ref))
				if err != nil {
					t.Fatal(err)
				}
				if slices.ContainsFunc(b.Values, func(v []byte) bool { return strings.Contains(string(v), value) }) {
					return true
				}
			}
		}
		return false
	}
	r.do("XDEL s 1-0 3-0 5-0 6-0 7-0 8-0 12-0")
	if r.keep(graceMS); !stored("value-3.") {
		t.Fatal("the segment was rewritten before the grace")
	}
	r.NowMS += graceMS
	u := r.begin("s", graceMS)
	r.put(u)
	r.do("XDEL s 10-0")
	if !u.Rewrite || !r.commit(u) || stored("value-3.") || stored("value-1.") || stored("value-12.") {
		t.Fatal("deleted values are still stored")
	}
	r.wantIDs("2 4 9 11")
	for range 3 {
		r.keep(graceMS)
		r.NowMS += graceMS
	}
	if stored("value-10.") {
		t.Fatal("the value that was deleted during the rewrite is still stored")
	}
	r.wantIDs("2 4 9 11")
	r.wantObjects(1)
}

func TestGarbageWaitsForTheGrace(t *testing.T) {
	const graceMS = 5000
	for _, line := range []string{"DEL s", "_FLUSH", "XTRIM s MAXLEN 0", "XTRIM s MAXLEN 1", "SET s v", "PEXPIRE s -1"} {
		r := agedRig(t, 5)
		for i := 1; i <= 20; i++ { // more segments than one command drops
			r.keep(graceMS)
			r.age("s", 5*i+1, 5*i+5)
		}
		r.wantObjects(20)
		r.do(line)
		r.keep(graceMS)
		r.NowMS += graceMS - 1
		if r.keep(graceMS); len(r.objects) < 20 {
			t.Fatalf("%s: %d objects are left before the grace has passed", line, len(r.objects))
		}
		r.do("DEL s")
		r.NowMS += graceMS
		r.keep(graceMS)
		r.wantObjects(0)
		r.Check(t)
	}
}

func TestLoadedBlocksAreBounded(t *testing.T) {
	r := newColdRig(statetest.NewRig(t))
	r.blockEntries = 4
	for i := range 5 {
		r.age("s", 1000*i+1, 1000*i+1000)
		r.keep(0)
	}
	all := statetest.Argv("XDEL", "s")
	for i := 1; i <= 5000; i += 4 {
		all = append(all, fmt.Append(nil, i, "-0"))
	}
	if v := r.run(all); !strings.Contains(string(v.Str), "too many cold entries") || r.fetches != 0 {
		t.Fatalf("XDEL in 1,250 blocks: %s after %d fetches", v.Str, r.fetches)
	}
	for ids := range slices.Chunk(all[2:], 250) {
		argv := append(statetest.Argv("XDEL", "s"), ids...)
		r.write(argv)
		r.load(r.State.Missed().Need)
		if v := r.write(argv)[0]; v.Int != 250 {
			t.Fatalf("the repeated XDEL: %v", v)
		}
	}
	if r.write(statetest.Argv("XDEL", "s", "2-0")); r.State.Missed() == nil {
		t.Fatal("the oldest block is still loaded")
	}
	if r.write(statetest.Argv("XDEL", "s", "4998-0")); r.State.Missed() != nil {
		t.Fatal("the newest block is not loaded")
	}
	r.NowMS += 60_000
	r.keep(1 << 40)
	if r.write(statetest.Argv("XDEL", "s", "4999-0")); r.State.Missed() == nil {
		t.Fatal("a block stays loaded for more than a minute")
	}
}

// TestWorkOfUploads is TestWorkOfKeys for the commands of tiering, on a stream with a chunk for each entry.
func TestWorkOfUploads(t *testing.T) {
	r := newColdRig(statetest.NewRig(t))
	r.do("_SETTING stream-node-max-entries 1")
	r.age("s", 1, 40_000)
	r.also = func(cmds ...[][]byte) {
		c, _ := state.Lookup(cmds[0])
		if ops, _ := r.WorksOn(cmds[0]); ops > c.Work.Most(len(cmds[0]), 0) {
			t.Errorf("%s: %d operations, and the bound is %d", c.Name, ops, c.Work.Most(len(cmds[0]), 0))
		}
	}
	r.keep(0)
	r.wantObjects(2)
	r.do("XDEL s 5-0")
	r.keep(0)
	r.Apply(statetest.Argv("DEL", "s"))
	r.keep(0)
	r.wantObjects(0)
}

// A backup whose moment lies ahead of the shard's time holds its segments by that moment. So they must not die before it.
func TestGarbageDiesAtTheCutTime(t *testing.T) {
	const graceMS, aheadMS = 5000, 3600_000
	for _, line := range []string{"DEL s", "_FLUSH", "XTRIM s MAXLEN 0"} {
		r := agedRig(t, 5)
		r.keep(graceMS)
		r.Commit(func(b kv.Batch) error { return r.State.RaiseCutTime(b, r.NowMS+aheadMS) })
		r.do(line)
		r.keep(graceMS)
		r.NowMS += aheadMS
		if r.keep(graceMS); len(r.objects) != 1 {
			t.Fatalf("%s: %d objects are left at the cut time", line, len(r.objects))
		}
		r.NowMS += graceMS
		r.keep(graceMS)
		r.wantObjects(0)
	}
}
