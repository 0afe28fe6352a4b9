package imports

import (
	"bufio"
	"bytes"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

// fillEdges writes values at the edges of the formats.
func fillEdges(t *testing.T, cl *redis.Client) {
	wide := []any{"XADD", "wide", "1-1"}
	for i := range 33_000 { // more elements than a listpack can count
		wide = append(wide, i, "")
	}
	cluster.MustSend(t, cl, wide...)
	cluster.MustSend(t, cl, "SET", "", "")
	cluster.MustSend(t, cl, "SET", "\x00\xff\r\n", cluster.Noise(1<<20))
	err := cluster.RunLines(cl, `XADD ids 0-1 007 -0; XADD ids 1-18446744073709551615 007 9223372036854775808; XADD ids 18446744073709551615-0 n -9223372036854775808;
		XGROUP CREATE ids ahead 18446744073709551615-7; XADD emptied 5-5 f v; XGROUP CREATE emptied g 0; XREADGROUP GROUP g ann STREAMS emptied >;
		XDEL emptied 5-5; XGROUP CREATE unused g $ MKSTREAM; SET number -2147483649; ZADD scores -inf a 1e-300 b 0.1 c 9007199254740993 d`)
	if err != nil {
		t.Fatal(err)
	}
}

// contents returns all data of the node as sorted lines. They have more than import verify compares: idle consumers,
// counts of reads, and the counts and times of deliveries. The consumers of a large stream count as just seen, so that time is left out.
func (r *importRig) contents() []string {
	file := filepath.Join(r.t.TempDir(), "all.jsonl")
	cluster.MustExec(r.t, 0, "export", file, r.addr)
	b, err := os.ReadFile(file)
	if err != nil {
		r.t.Fatal(err)
	}
	return slices.Sorted(strings.Lines(regexp.MustCompile(`"seen_ms":\d+|"active_ms":-?\d+,`).ReplaceAllString(string(b), "")))
}

// TestImportOfExport takes the data of a node to Redis and back, once from the running node and once from a backup.
func TestImportOfExport(t *testing.T) {
	r := newImportRig(t)
	if oldSource(t) {
		t.Skip("needs Redis 7")
	}
	fillRedis(t, r.target)
	fillEdges(t, r.target)
	want := r.contents()
	live, stored, repo := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "repo")
	cluster.MustExec(t, 0, "export", filepath.Join(live, "dump.rdb"), r.addr)
	cluster.MustExec(t, 0, "backup", "init", repo)
	cluster.MustExec(t, 0, "backup", "create", repo, r.addr)
	cluster.MustSend(t, r.target, "SET", "later", "than the backup")
	cluster.MustExec(t, 0, "export", filepath.Join(stored, "dump.rdb"), "--from-backup", repo)
	for _, dir := range []string{live, stored} {
		_, from := startRedis(t, dir, "--sanitize-dump-payload", "yes")
		cluster.MustSend(t, r.target, "FLUSHALL")
		r.run(0, `keys +16 `, from)
		r.run(0, `equal +16 `, "verify", from)
		got := r.contents()
		for i := range min(len(got), len(want)) {
			if got[i] != want[i] {
				t.Fatalf("\n got %.300s\nwant %.300s", got[i], want[i])
			}
		}
		if len(got) != len(want) {
			t.Fatalf("%d lines instead of %d", len(got), len(want))
		}
	}
}

// runNewCommands runs commands of Redis 6.2 to 8.6 on the keys of fillRedis. An older server refuses some of them.
func runNewCommands(t *testing.T, cl *redis.Client, turn int) {
	err := cluster.RunLines(cl, `XADD new IDMP p %d * f v; XADD new * f w; XGROUP CREATE new g%[1]d 0; XREADGROUP GROUP g%[1]d c STREAMS new >;
		XACKDEL large g DELREF IDS 1 60%[1]d-1; XDELEX large ACKED IDS 2 61%[1]d-1 100%[1]d-1; XTRIM new MAXLEN 1 DELREF;
		MSETEX 2 m1 a m2 b EX 9999; SET m1 c IFEQ a; DELEX m2 IFEQ b; HGETDEL bighash FIELDS 1 f%[1]d;
		XAUTOCLAIM large g cay 0 0 COUNT 70; GETEX text PX 9999999; SET once v; GETDEL once; ZMPOP 1 bigzset MIN; COPY hash copy%[1]d`, turn)
	if err != nil && cl.Do(t.Context(), "XCFGSET", "new", "IDMP-MAXSIZE", 100).Err() == nil { // XCFGSET is new in Redis 8.6
		t.Fatal(err)
	}
}

// TestImportRewrittenAOF imports append-only files whose base has data, as a snapshot and as commands. The measure is a
// Redis that has loaded the same files, because commands cannot say all: a pending entry is lost if its entry was deleted.
func TestImportRewrittenAOF(t *testing.T) {
	r := newImportRig(t)
	for _, preamble := range []string{"yes", "no"} {
		dir := t.TempDir()
		source, _ := startRedis(t, dir, "--appendonly", "yes", "--aof-use-rdb-preamble", preamble)
		fillRedis(t, source)
		fillEdges(t, source)
		workTurns(t, source, 3)
		runNewCommands(t, source, 1)
		cluster.MustSend(t, source, "BGREWRITEAOF")
		cluster.Eventually(t, "the rewrite ends", func() bool { return infoHas(t, source, "aof_rewrite_in_progress:0") })
		workTurns(t, source, 3)
		runNewCommands(t, source, 2)
		cluster.MustSend(t, source, "HINCRBYFLOAT", "hash", "float", 0.1)
		cluster.MustSend(t, source, "INCRBYFLOAT", "float", 0.1)
		source.Shutdown(t.Context())

		aof := "--from=aof:" + dir + "/appendonlydir"
		if oldSource(t) {
			aof = "--from=aof:" + dir + "/appendonly.aof"
		}
		cluster.MustSend(t, r.target, "FLUSHALL")
		r.run(0, `commands +\d`, aof)
		_, from := startRedis(t, dir, "--appendonly", "yes")
		r.run(0, `equal +2\d `, "verify", from)
	}
}

// importCommands imports an append-only file with some commands.
func (r *importRig) importCommands(code int, pattern string, commands []byte) {
	r.t.Helper()
	r.run(code, pattern, "--replace", "--from=aof:"+writeDump(r.t, string(commands))+"/dump.rdb")
}

// TestImportLongTrim imports a trim of Redis 8.2 that needs several steps. In a transaction, Millrace would end it after the first.
func TestImportLongTrim(t *testing.T) {
	r := newRigWithoutRedis(t)
	var commands, ids strings.Builder
	for i := 1; i <= 4000; i++ {
		fmt.Fprintf(&commands, "XADD s %d-0 f v;", i)
		fmt.Fprintf(&ids, "%d-0 ", i)
	}
	for g := range 4 {
		fmt.Fprintf(&commands, "XGROUP CREATE s g%d $; XCLAIM s g%[1]d c 0 %s FORCE JUSTID;", g, &ids)
	}
	r.importCommands(0, "commands", encodeCommands(commands.String()+"XTRIM s MAXLEN 1 DELREF; XADD s 5000-0 f v"))
	r.wantReplies(`
		XLEN s => 2
		XPENDING s g3 => 1,4000-0,4000-0,c,1`)
}

// TestImportKeepsNoOldValues leaves out commands that replace or remove a key. The old value must go, because clients
// would take it for the new one. If the source no longer has the key, it would also make each cut-over fail.
func TestImportKeepsNoOldValues(t *testing.T) {
	r := newRigWithoutRedis(t)
	commands := encodeCommands(`MSET moved 1 union 1 bits 1 sorted 1 {a}renamed 1 restored 1 huge 1 kept 1; MOVE moved 1; ZDIFFSTORE union 1 none; BITOP NOT bits kept
		SORT kept BY nosort STORE sorted; SETBIT {a}count 0 1; RENAME {a}count {a}renamed; RESTORE restored 0 list REPLACE; SETBIT kept 0 0
		SET huge ` + strings.Repeat("x", 17<<20))
	r.importCommands(10, `left out: the command BITOP +1 +bits`, commands)
	r.wantReplies(`KEYS * => kept`)
}

// TestImportStores repeats the commands that store a combination. One that database 0 cannot run leaves no old value.
func TestImportStores(t *testing.T) {
	r := newRigWithoutRedis(t)
	commands := encodeCommands("SADD {a}s x; ZUNIONSTORE {a}z 1 {a}s WEIGHTS 3; ZINTERSTORE {a}z 2 {a}z {a}s; SET other 1; SUNIONSTORE other {a}s")
	r.importCommands(10, `left out: SUNIONSTORE of keys .* 1 +other`, commands)
	r.wantReplies(`
		ZSCORE {a}z x => 4
		EXISTS other => 0`)
}

var giantMiB = flag.Int("giant-mib", 64, "size of the stream in TestImportGiantStream")

// TestImportGiantStream imports a file with one stream, a list and a string that are each larger than the memory that the import may use.
func TestImportGiantStream(t *testing.T) {
	const mostBytes = 48 << 20
	r := newRigWithoutRedis(t)
	chunks := *giantMiB << 8
	file, lastValue := writeGiantStream(t, chunks)
	var out bytes.Buffer
	cmd := exec.CommandContext(t.Context(), r.bin, "import", "--from=rdb:"+file, r.addr)
	cmd.Stdout, cmd.Stderr = &out, &out
	began := time.Now()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	peakBytes := peakMemory(cmd)
	t.Logf("%.1f MiB/s, %v of processor time, %d MiB of memory without the mapped file",
		float64(*giantMiB)/time.Since(began).Seconds(), cmd.ProcessState.UserTime()+cmd.ProcessState.SystemTime(), peakBytes>>20)
	if code := cmd.ProcessState.ExitCode(); code != 10 || peakBytes == 0 || peakBytes > mostBytes {
		t.Errorf("exit code %d, and %d MiB of memory\n%s", code, peakBytes>>20, &out)
	}
	r.wantReplies(fmt.Sprintf(`
		KEYS * => giant
		XLEN giant => %d`, 4*chunks))
	last := fmt.Sprint(4*chunks, "-0")
	if got := r.target.XRange(t.Context(), "giant", last, "+").Val(); len(got) != 1 || got[0].Values["f"] != lastValue {
		t.Errorf("the stream does not end with the entry %s of the file", last)
	}
}

// writeGiantStream writes a file whose stream has chunks of four entries of 1 KiB.
func writeGiantStream(t *testing.T, chunks int) (path, lastValue string) {
	f, err := os.Create(filepath.Join(t.TempDir(), "dump.rdb"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	w, zeros := bufio.NewWriter(f), rdbZeros(64<<20)
	w.WriteString("REDIS0009" + "\x00\x06bitmap" + zeros + "\x01\x04list\x01" + zeros + "\x0f\x05giant" + rdbLengths(chunks))
	for i := range chunks {
		b := string(cluster.Noise(4 << 10))
		lastValue = b[3<<10:]
		w.WriteString(rdbChunk(4*i+1, b[:1<<10], b[1<<10:2<<10], b[2<<10:3<<10], lastValue))
	}
	w.WriteString(rdbLengths(4*chunks, 4*chunks, 0, 0) + "\xff" + littleEndian(0, 8)) // as with rdbchecksum no
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	return f.Name(), lastValue
}

// peakMemory waits for a process, and returns the most anonymous memory that it was seen with, in bytes.
func peakMemory(cmd *exec.Cmd) (most int64) {
	ended := make(chan error)
	go func() { ended <- cmd.Wait() }()
	for {
		select {
		case <-ended:
			return most
		case <-time.After(cluster.Poll):
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", cmd.Process.Pid)) // it may have just ended
			_, rest, _ := strings.Cut(string(status), "RssAnon:")
			var kib int64
			fmt.Sscan(rest, &kib)
			most = max(most, kib<<10)
		}
	}
}

// Ordinary streams may have the names of partitions. A large one is built with commands, and a small one is restored.
func TestImportUnderPartitionsNames(t *testing.T) {
	r := newRigWithoutRedis(t)
	cluster.MustSend(t, r.target, "XADD", "{p1.2}small", "1-1", "f", "v")
	for i := range 3 {
		cluster.MustSend(t, r.target, "XADD", "{p1.2}large", fmt.Sprint("1-", i+1), "f", cluster.Noise(300<<10))
	}
	cluster.MustSend(t, r.target, "XGROUP", "CREATE", "{p1.2}large", "g", "0")
	want := r.contents()
	for _, name := range []string{"dump.rdb", "all.jsonl"} {
		file := filepath.Join(t.TempDir(), name)
		cluster.MustExec(t, 0, "export", file, r.addr)
		cluster.MustSend(t, r.target, "FLUSHALL")
		r.run(0, `keys +2 `, "--from="+file)
		if got := r.contents(); !slices.Equal(got, want) {
			t.Errorf("%s:\n got %.200q\nwant %.200q", name, got, want)
		}
	}
}
