package imports

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"millrace/admin"
	"millrace/resp"
	"millrace/test/cluster"
)

// The tests in this file import from Redis 5 without such a server: its files and its link are made by hand.

const (
	longAgoMS  = 1_500_000_000_000
	farAheadMS = 4_102_444_800_000
)

// oldValues are strings, hashes, sorted sets, lists and sets in each encoding.
func oldValues() string {
	score := func(f float64) string { return littleEndian(int64(math.Float64bits(f)), 8) }
	return "\xfa\x09redis-ver\x065.0.14" + "\xfa\x0aredis-bits\xc0\x40" + "\xfa\x03lua\x08return 1" + "\xfe\x00\xfb\x14\x02" +
		"\x00\x05empty\x00" + "\x00\x02i8\xc0\xf9" + "\x00\x03i16\xc1\x39\x30" + "\x00\x03i32\xc2\x00\x00\x00\x80" +
		"\x00\x03lzf" + rdbPacked(19, "\x02abc"+"\x20\x02"+"\xe0\x03\x01"+"\x00!") +
		"\xfc" + littleEndian(farAheadMS, 8) + "\xf8\x41\x00" + "\x00\x05later\x01v" + // with an idle time
		"\xfc" + littleEndian(longAgoMS, 8) + "\xf9\x05" + "\x00\x04gone\x01v" + // with a frequency
		"\x0d\x07ziphash" + rdbString(ziplist(
		"\x01a", "\xfd", "\x01b", "\xfe\x80", "\x01c", "\xc0\x00\x80", "\x01d", "\xf0\x00\x00\x80",
		"\x01e", "\xd0\xff\xff\xff\x7f", "\x01f", "\xe0\x00\x00\x00\x00\x01\x00\x00\x00",
		"\x04long", "\x41\x2c"+strings.Repeat("x", 300), "\xf1", "\x04zero")) +
		"\x04\x04hash\x02" + "\x01a\xc0\x01" + "\xc0\x02\x01b" +
		"\x0c\x07zipzset" + rdbLiterals(ziplist("\x03low", "\x04-inf", "\xf8", "\x130.10000000000000001", "\x03two", "\xf3")) +
		"\x05\x04zset\x02" + "\x01b" + score(math.Inf(1)) + "\x01a" + score(-1.5) +
		"\x0e\x09quicklist\x02" + rdbString(ziplist("\x01a", "\xf2")) + rdbLiterals(ziplist("\x01b")) +
		"\x0b\x06intset" + rdbString("\x02\x00\x00\x00\x02\x00\x00\x00\x01\x00\x02\x00") +
		"\x02\x03set\x02\x01a\xc0\x07"
}

// oldStreams are streams of type 15, which has no count of added or read entries.
func oldStreams() string {
	then := littleEndian(longAgoMS, 8)
	pending := func(ms, seq, deliveries int) string { return rawID(ms, seq) + then + rdbLengths(deliveries) }
	// 5-7, the deleted 6-0, and 6-1 with other fields. The differences to the ID of the chunk may be negative.
	first := rdbString(rawID(5, 7)) + rdbLiterals(listpack(
		2, 1, 1, "f", 0,
		2, 0, 0, "a", 4,
		3, 1, -7, "b", 4,
		0, 1, -6, 2, "g", -3, 7, "", 8))
	groups := "\x02" + "\x01g\x06\x01" + "\x03" + pending(5, 7, 1) + pending(6, 0, 2) + pending(6, 1, 70) +
		"\x03" + "\x03ann" + then + "\x02" + rawID(5, 7) + rawID(6, 0) + "\x03bob" + then + "\x01" + rawID(6, 1) + "\x04idle" + then + "\x00" +
		"\x03new\x00\x00\x00\x00"
	// Someone has added an entry with far too high an ID, deleted it, and gone back with XSETID. Redis 7 forbids that.
	mistake := rdbString(rawID(1, 0)) + rdbString(listpack(
		1, 1, 1, "f", 0,
		2, 0, 0, "a", 4,
		3, 4000, 0, "oops", 4))
	var large strings.Builder // too large for one RESTORE
	for ms := 1; ms <= 600; ms++ {
		large.WriteString(rdbChunk(2*ms, strings.Repeat("v", 1000)))
	}
	return "\x0f\x01s\x02" + first + rdbChunk(8, "c") + "\x03\x09\x00" + groups +
		"\x0f\x04void\x00\x00\x00\x00\x01" + "\x01g\x00\x00\x00\x00" +
		"\x0f\x07rewound\x02" + mistake + rdbChunk(2, "b") + "\x02\x02\x00\x01" + "\x01g\x01\x00\x01" + pending(1, 0, 3) + "\x01\x03ann" + then + "\x01" + rawID(1, 0) +
		"\x0f\x05large" + rdbLengths(600) + large.String() + rdbLengths(600, 1200, 0) +
		"\x01\x01g\x04\x00\x04" + pending(1, 0, 1) + pending(3, 0, 1) + pending(4, 0, 5) + pending(9000, 0, 1) + // the last one by the same mistake
		"\x02" + "\x03ann" + then + "\x04" + rawID(1, 0) + rawID(3, 0) + rawID(4, 0) + rawID(9000, 0) + "\x04idle" + then + "\x00"
}

// wantReplies runs a script in which each line is "command => reply". A reply has commas between its elements, and * for any element.
func (r *importRig) wantReplies(script string) {
	r.t.Helper()
	nc, err := net.Dial("tcp", r.target.Options().Addr)
	if err != nil {
		r.t.Fatal(err)
	}
	c := admin.NewConn(r.t.Context(), nc, 0)
	defer c.Close()
	cluster.MustDo(r.t, c, "SELECT", fmt.Sprint(r.target.Options().DB))
	for line := range strings.Lines(strings.TrimSpace(script)) {
		command, want, _ := strings.Cut(strings.TrimSpace(line), " => ")
		v, err := c.Do(strings.Fields(command)...)
		got, wanted := strings.Split(admin.Plain(v), ","), strings.Split(want, ",")
		for i := range min(len(got), len(wanted)) {
			if wanted[i] == "*" {
				got[i] = "*"
			}
		}
		if err != nil || strings.Join(got, ",") != want {
			r.t.Errorf("%s: %v\n got %.300s\nwant %s", command, err, strings.Join(got, ","), want)
		}
	}
}

func writeDump(t *testing.T, file string) (dir string) {
	dir = t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "dump.rdb"), []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

// TestImportOldFile imports a file of Redis 5 with values of every type.
func TestImportOldFile(t *testing.T) {
	r := newRigWithoutRedis(t)
	const moduleID = "\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03"
	module := "\xf7" + moduleID + "\x02\x01\x05\x03aux\x00" + "\x07\x04json" + moduleID + "\x01\x07\x02\x40\x80\x03four\x04eight888\x05" + rdbLiterals("text") + "\x00"
	file := rdbFile(oldValues(), module, "\x00\x06bitmap", rdbZeros(16<<20), oldStreams(), "\xfe\x01\x00\x05other\x01v")
	from := "--from=rdb:" + writeDump(t, file) + "/dump.rdb"
	r.run(10, `keys +17 .*\s+keys that have expired +1 +gone\s+left out: keys in other databases than 0 +1 +other\s+`+
		`left out: keys of the type module +1 +json\s+`+
		`left out: keys that were refused .*16 MiB\) +1 +bitmap`, from)
	r.wantReplies(`
		DBSIZE => 17
		SMEMBERS intset => 1,2
		SMEMBERS set => a,7
		MGET i8 i16 empty i32 lzf later => -7,12345,,-2147483648,abcabcbcbcbcbcbcbc!,v
		PEXPIRETIME later => 4102444800000
		PEXPIRETIME lzf => -1
		HMGET ziphash a b c d e f 0 => 12,-128,-32768,-8388608,2147483647,4294967296,zero
		LRANGE quicklist 0 -1 => a,1,b
		HSTRLEN ziphash long => 300
		HMGET hash a 2 => 1,b
		ZRANGE zipzset 0 -1 WITHSCORES => low,-inf,7,0.1,two,2
		ZRANGE zset 0 -1 WITHSCORES => a,-1.5,b,inf
		XRANGE s - + => 5-7,f,a,6-1,g,-3,7,,8-0,f,c
		XPENDING s g - + 9 => 5-7,ann,*,1,6-0,ann,*,2,6-1,bob,*,70
		XINFO GROUPS s => name,g,consumers,3,pending,3,last-delivered-id,6-1,entries-read,,lag,,name,new,consumers,0,pending,0,last-delivered-id,0-0,entries-read,0,lag,3
		XADD s 9-* f d => 9-1
		XINFO GROUPS void => name,g,consumers,0,pending,0,last-delivered-id,0-0,entries-read,0,lag,0
		XADD rewound 2-* f c => 2-1
		XRANGE rewound - + => 1-0,f,a,2-0,f,b,2-1,f,c
		XPENDING rewound g - + 9 => 1-0,ann,*,3
		XLEN large => 600
		XRANGE large - 4 => 2-0,f,*,4-0,f,*
		XPENDING large g - + 9 => 1-0,ann,*,1,3-0,ann,*,1,4-0,ann,*,5,9000-0,ann,*,1
		XADD large 1200-* f v => 1200-1
		XGROUP CREATECONSUMER large g idle => 0`)
	r.run(1, "cannot be imported", from, "--replace", "--strict")

	t.Run("Redis reads the same", func(t *testing.T) { // without the module, which it would need
		dir := writeDump(t, rdbFile(oldValues(), oldStreams()))
		_, from := startRedis(t, dir)
		r := *r
		r.t = t
		for _, way := range [][]string{{"--from=rdb:" + dir + "/dump.rdb"}, {from, "--scan"}} {
			cluster.MustSend(t, r.target, "FLUSHALL")
			r.run(0, `keys +17 `, way...)
			r.run(0, `equal +17 `, "verify", from)
		}
	})
}

// oldMaster answers a replica as Redis 5 does. It breaks each link but the last in the middle of a command.
type oldMaster struct {
	t        *testing.T
	snapshot string
	commands []byte

	mu   sync.Mutex
	sent int // bytes of commands; guarded by mu
}

const (
	oldMasterID     = "0123456789012345678901234567890123456789"
	oldMasterOffset = 1000 // of its snapshot
)

// startOldMaster returns the flag --from.
func startOldMaster(t *testing.T, snapshot string, commands []byte) string {
	m := &oldMaster{t: t, snapshot: snapshot, commands: commands}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	serving.Go(func() {
		for nc, err := l.Accept(); err == nil; nc, err = l.Accept() {
			serving.Go(func() { m.serve(nc) })
		}
	})
	t.Cleanup(func() { l.Close(); serving.Wait() }) // the import has been killed by then
	return "--from=redis://" + l.Addr().String()
}

// encodeCommands takes commands that are separated by semicolons or line ends.
func encodeCommands(commands string) (b []byte) {
	for line := range strings.FieldsFuncSeq(commands, func(c rune) bool { return c == ';' || c == '\n' }) {
		b = admin.AppendCommand(b, strings.Fields(line)...)
	}
	return b
}

func (m *oldMaster) serve(nc net.Conn) {
	defer nc.Close()
	in := resp.NewValueReader(bufio.NewReader(nc), 0)
	for v, err := in.ReadValue(); err == nil; v, err = in.ReadValue() {
		switch command := admin.Plain(v); {
		case strings.HasPrefix(command, "INFO,"):
			nc.Write(resp.AppendBulk(nil, fmt.Appendf(nil, "redis_version:5.0.14\r\nrole:master\r\nmaster_replid:%s\r\nrepl_backlog_active:1\r\n", oldMasterID)))
		case strings.HasPrefix(command, "REPLCONF,capa,"):
			io.WriteString(nc, "+OK\r\n")
		case strings.HasPrefix(command, "REPLCONF,version,"):
			io.WriteString(nc, "-ERR Unrecognized REPLCONF option: version\r\n")
		case strings.HasPrefix(command, "PSYNC,"):
			if broken := m.feed(nc, command); broken {
				nc.(*net.TCPConn).CloseWrite() // Close could reset the connection, and lose bytes
			}
		case !strings.HasPrefix(command, "REPLCONF,ACK,"):
			m.t.Errorf("the import has sent %s", command)
		}
	}
}

// feed answers PSYNC, and sends a good third of the commands.
func (m *oldMaster) feed(w io.Writer, psync string) (more bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.sent == 0:
		fmt.Fprintf(w, "+FULLRESYNC %s %d\r\n\n\n$%d\r\n%s", oldMasterID, oldMasterOffset, len(m.snapshot), m.snapshot)
	case psync == fmt.Sprintf("PSYNC,%s,%d", oldMasterID, oldMasterOffset+m.sent+1):
		fmt.Fprintf(w, "+CONTINUE %s\r\n", oldMasterID)
	default:
		m.t.Errorf("%s after %d bytes of commands", psync, m.sent)
		return true
	}
	end := min(m.sent+len(m.commands)/3+1, len(m.commands))
	for end < len(m.commands) && m.commands[end] == '*' {
		end++
	}
	w.Write(m.commands[m.sent:end])
	m.sent = end
	return end < len(m.commands)
}

// TestImportFollowsOldMaster follows the forms of commands that only Redis 5 and 6 send: deadlines as durations, and groups
// without counts of reads.
func TestImportFollowsOldMaster(t *testing.T) {
	r := newRigWithoutRedis(t)
	commands := encodeCommands(`SELECT 0; PING; incr i8
		set a 1 EX 5000; SET b 1 px 5000000 NX; setex c 5000 1; PSETEX d 5000000 1; expire i16 5000; PEXPIRE i32 5000000; EXPIREAT lzf 4102444800
		xadd s maxlen = 4 10-0 f d; XADD s MAXLEN 5 11-0 f e; incr i8
		XCLAIM s g cay 0 8-0 TIME 1500000000000 RETRYCOUNT 1 FORCE JUSTID LASTID 8-0; XCLAIM s g cay 0 6-1 TIME 1500000000000 RETRYCOUNT 71 FORCE JUSTID LASTID 8-0
		XGROUP SETID s new 10-0; xack s g 5-7; xtrim s maxlen = 4; xgroup create s late $; xgroup delconsumer s g idle; incr i8
		SCRIPT LOAD return; MULTI; hmset hash a 2 b 3; HSET hash c 1.5; getset empty full; ZPOPMIN zset; incr i8; EXEC; REPLCONF GETACK *
		xadd rewound 7000-0 f oops; xdel rewound 7000-0; xsetid rewound 2-0; xadd rewound 3-0 f c
		SELECT 1; incr i8; SELECT 0; lpush quicklist x; DEL later; incr i8`)
	r.follow(startOldMaster(t, rdbFile(oldValues(), oldStreams()), commands))
	cluster.Eventually(t, "the import has applied all commands", func() bool {
		var state struct{ Applied struct{ Offset int } }
		b, _ := os.ReadFile(filepath.Join(strings.TrimPrefix(r.spool, "--spool="), "state.json"))
		return json.Unmarshal(b, &state) == nil && state.Applied.Offset == oldMasterOffset+len(commands)
	})
	r.wantReplies(`
		MGET i8 a b c d empty => -2,1,1,1,1,full
		EXISTS later => 0
		LRANGE quicklist 0 -1 => x,a,1,b
		PEXPIRETIME lzf => 4102444800000
		HMGET hash a b c => 2,3,1.5
		ZRANGE zset 0 -1 => b
		XRANGE rewound - + => 1-0,f,a,2-0,f,b,3-0,f,c
		XRANGE s - + => 6-1,g,-3,7,,8-0,f,c,10-0,f,d,11-0,f,e
		XPENDING s g - + 9 => 6-0,ann,*,2,6-1,cay,*,71,8-0,cay,*,1
		XGROUP CREATECONSUMER s g idle => 1
		XREADGROUP GROUP g x STREAMS s > => s,10-0,f,d,11-0,f,e
		XREADGROUP GROUP new x STREAMS s > => s,11-0,f,e
		XADD s 12-0 f f => 12-0
		XREADGROUP GROUP late x STREAMS s > => s,12-0,f,f`)
	for key := range strings.FieldsSeq("a b c d i16 i32") {
		if left := r.target.TTL(t.Context(), key).Val().Seconds(); left < 4000 || left > 5000 {
			t.Errorf("%s has %v of 5,000 seconds left", key, left)
		}
	}
}
