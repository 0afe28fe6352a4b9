package imports

import (
	"path/filepath"
	"strings"
	"testing"

	"millrace/test/cluster"
)

// TestImportFollowsSets follows the writes of sets, also those that Redis sends in another form or that Millrace lacks.
// Then it takes the sets through both kinds of export, which build the large one with SADD.
func TestImportFollowsSets(t *testing.T) {
	r := newImportRig(t)
	source, from := startRedis(t, t.TempDir())
	for range 100 {
		cluster.MustSend(t, source, "SADD", "large", cluster.Noise(10<<10))
	}
	r.follow(from)
	r.arrives(source, "mark")
	if err := cluster.RunLines(source, "SADD a 1 2 3 4 5 x y; SMOVE a b x; SREM a y; SPOP a; SPOP a 2; BITFIELD bits INCRBY u8 #1 7"); err != nil {
		t.Fatal(err)
	}
	if err := cluster.RunLines(source, "PFADD mon a b; PFADD tue b c; PFCOUNT mon; PFADD week z; PFMERGE week mon tue none; PFADD mon d; PFMERGE {mon}2 mon"); err != nil {
		t.Fatal(err)
	}
	r.arrives(source, "mark")
	r.run(0, `equal +9 `, "verify", from)
	r.run(0, "has ended", r.cutOver(from)...)

	files := []string{filepath.Join(t.TempDir(), "all.jsonl"), filepath.Join(t.TempDir(), "all.rdb")}
	for _, file := range files {
		cluster.MustExec(t, 0, "export", file, "--addr="+r.target.Options().Addr)
	}
	for _, file := range []string{files[0], "rdb:" + files[1]} {
		cluster.MustSend(t, r.target, "FLUSHALL")
		r.run(0, `keys +9 `, "--from="+file)
		r.run(0, `equal +9 `, "verify", from)
	}
	r.run(0, `equal +9 `, "verify", "--from="+files[0])
	r.wantReplies(`
		SREM b x => 1
		SADD b z => 1`)
	r.run(12, `different +1 +b`, "verify", from)
	r.run(12, `different +1 +b`, "verify", "--from="+files[0])
}

// TestImportResumesBehindLeftOutCommands resumes as after version 1.0.0, which has died in a round whose STORE and PF
// commands it had left out. So the position is behind them, and the spool is not.
func TestImportResumesBehindLeftOutCommands(t *testing.T) {
	r := newImportRig(t)
	source, from := startRedis(t, t.TempDir())
	kill := r.follow(from)
	lines(t, source, "SADD {s}a 1; SADD {s}b 2; PFADD {s}seen x")
	r.arrives(source, "{s}mark")
	kill()
	lines(t, source, "SUNIONSTORE {s}a {s}a {s}b; PFADD {s}seen y")
	_, offset, _ := strings.Cut(source.Info(t.Context(), "replication").Val(), "master_repl_offset:")
	for _, position := range r.target.Keys(t.Context(), "millrace-import:*").Val() {
		cluster.MustSend(t, r.target, "SET", position, strings.Fields(offset)[0])
	}
	cluster.MustSend(t, r.target, "DEL", "{s}a")
	r.follow(from)
	r.arrives(source, "{s}mark")
	r.run(12, `(?s)different +1 .*missing +1 |missing +1 .*different +1 `, "verify", from)
	r.run(0, "has ended", r.cutOver(from)...)
	r.wantReplies("SCARD {s}a => 2\nPFCOUNT {s}seen => 2")
}
