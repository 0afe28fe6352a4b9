package migrate

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/zeebo/xxh3"

	"millrace/admin"
	"millrace/internal/kv"
	"millrace/resp"
	"millrace/stream/streamid"
)

// stepsOf returns the steps for commands that are separated by semicolons, and then the counts.
func stepsOf(im *Import, lines string) (string, error) {
	im.Log = slog.New(slog.DiscardHandler)
	r := im.newRound(place{})
	for line := range strings.SplitSeq(lines, ";") {
		if err := r.take(strings.Fields(line)); err != nil {
			return "", err
		}
	}
	steps := slices.Concat(slices.Collect(maps.Values(r.steps))...)
	slices.SortFunc(steps, func(a, b step) int { return int(a.number - b.number) })
	var out []string
	for _, s := range steps {
		out = append(out, strings.Join(s.words, " "))
	}
	for _, c := range im.Counts() {
		out = append(out, c.Kind)
	}
	return strings.Join(out, "; "), nil
}

func TestSteps(t *testing.T) {
	for lines, want := range map[string]string{
		"XTRIM s MAXLEN = 5 LIMIT 9":                    "XTRIM s MAXLEN = 5",
		"XADD s IDMP 1 limit MINID = 5 LIMIT 9 7-0 f v": "XADD s MINID = 5 7-0 f v; XIDMPRECORD s 1 limit 7-0",
		"XADD s IDMPAUTO p MAXLEN 5 7-0 limit 9":        "XADD s MAXLEN 5 7-0 limit 9",
		"HSETEX s KEEPTTL FIELDS 1 a 2.5":               "HSET s a 2.5",
		"HGETDEL s FIELDS 2 a b":                        "HDEL s a b",
		"MSETEX 3 s1 a other b s2 c NX PXAT 4":          "SET s1 a PXAT 4; SET s2 c PXAT 4",
		"UNLINK s1 other s2":                            "DEL s1; DEL s2",
		"MULTI; PING; INCR s; PUBLISH s x; EXEC":        "INCR s",
		"RENAME s{1}a s{1}b":                            "DEL s{1}b; RENAME s{1}a s{1}b",
		"RENAME s s":                                    "",
		"BITOP AND s a b; BITOP AND other s":            "DEL s; left out: the command BITOP",
		"SELECT 1; MOVE s 0":                            "left out: the command MOVE",
		"RENAME s other":                                "DEL s",
		"RENAME other s":                                "DEL s; left out: RENAME of a key that does not match",
		"GEOADD s 1 1 a; GEOADD other 1 1 a":            "left out: the command GEOADD",
		"PFADD s a; PFADD other a; PFCOUNT s":           "PFADD s a; PFCOUNT s",
		"PFMERGE s{1}a s{1}b; PFMERGE other s":          "PFMERGE s{1}a s{1}b",
		"PFMERGE s other":                               "left out: PFMERGE of a key that does not match",
		"RPUSH s a b; RPUSH other a":                    "RPUSH s a b",
		"LPUSH s" + strings.Repeat(" a", 33):            "LPUSH s" + strings.Repeat(" a", 32) + "; LPUSH s a",
		"RPOPLPUSH s{1}a s{1}b":                         "RPOPLPUSH s{1}a s{1}b",
		"LMOVE s other left right":                      "LPOP s",
		"RPOPLPUSH other s":                             "left out: RPOPLPUSH from a key that does not match",
		"JSON.SET s . 1; SET s 1":                       "SET s 1; left out: the command JSON.SET",
		"SELECT 1; SET s 1; FLUSHDB; SELECT 0; DEL s":   "DEL s; left out: commands in other databases than 0",
		"SELECT 1; SET other 1":                         "",
	} {
		if got, err := stepsOf(&Import{Match: "s*"}, lines); got != want || err != nil {
			t.Errorf("%s:\n got %s, %v\nwant %s", lines, got, err, want)
		}
	}
}

func TestCommandsThatEndAnImport(t *testing.T) {
	for _, line := range []string{"FLUSHALL", "FLUSHDB", "SWAPDB 0 1", "RESTORE-ASKING s 0 x", "SETBIT s 0 1"} {
		if _, err := stepsOf(&Import{Match: "*", Strict: true}, line); err == nil {
			t.Errorf("%s is accepted", line)
		}
	}
}

// A replay postpones deadlines, and begins each key from nothing.
func TestReplay(t *testing.T) {
	im := &Import{Match: "*", replay: &replay{used: make(map[xxh3.Uint128]bool)}}
	got, err := stepsOf(im, "INCR n; INCR n; SET s pxat PXAT 4; PEXPIREAT s 5")
	want := fmt.Sprintf("DEL n; INCR n; INCR n; DEL s; SET s pxat PXAT %d; PEXPIREAT s %d", int64(postponeMS+4), int64(postponeMS+5))
	if got != want || err != nil {
		t.Errorf("%s, %v", got, err)
	}
}

func TestNextCommand(t *testing.T) {
	whole := admin.AppendCommand(nil, "SET", "k", "")
	for n := 1; n < len(whole); n++ {
		if _, size, err := nextCommand(whole[:n]); size != 0 || err != nil {
			t.Errorf("%q: size %d, %v", whole[:n], size, err)
		}
	}
	if words, size, err := nextCommand(append(whole, '*')); len(words) != 3 || size != len(whole) || err != nil {
		t.Errorf("%q, size %d, %v", words, size, err)
	}
	if _, _, err := nextCommand([]byte("\x00\x00\r\n")); err == nil {
		t.Error("zeros are a command")
	}
}

func TestBatchLength(t *testing.T) {
	small := step{words: []string{"INCR", "n"}}
	large := step{words: []string{"SET", "k", strings.Repeat("x", batchBytes)}}
	for name, test := range map[string]struct {
		steps []step
		want  int
	}{
		"few":            {[]step{small, small}, 2},
		"many":           {slices.Repeat([]step{small}, batchCommands+1), batchCommands},
		"before a large": {[]step{small, large}, 1},
		"a large":        {[]step{large, small}, 1},
		"before alone":   {[]step{small, small, {alone: true}}, 2},
		"alone":          {[]step{{alone: true}, small}, 1},
	} {
		if got := batchLength(test.steps); got != test.want {
			t.Errorf("%s: %d steps, want %d", name, got, test.want)
		}
	}
}

func TestPositionKeysAreInTheirSlots(t *testing.T) {
	im := &Import{id: "id"}
	for slot := range uint16(kv.Slots) {
		if key := im.positionKey(slot, "7"); kv.Slot([]byte(key)) != slot {
			t.Fatalf("%s is not in slot %d", key, slot)
		}
	}
}

// The source was promoted at offset 500 of the history "old". Its backlog has the bytes 101 to 900.
func TestContinues(t *testing.T) {
	for _, test := range []struct {
		id      string
		offset  int64
		changed info
		want    string // in the error
	}{
		{id: "new", offset: 900},
		{id: "new", offset: 100},
		{id: "old", offset: 500},
		{id: "new", offset: 99, want: "repl-backlog-size"},
		{id: "old", offset: 507, want: "lost 7 bytes"},
		{id: "other", offset: 500, want: "another server"},
		{id: "other", offset: 500, changed: info{"loading": "1"}, want: "LOADING"},
		{id: "new", offset: 901, changed: info{"role": "slave"}, want: "TRYAGAIN"},
	} {
		source := info{
			"role": "master", "master_replid": "new", "master_replid2": "old", "second_repl_offset": "501",
			"master_repl_offset": "900", "repl_backlog_active": "1", "repl_backlog_first_byte_offset": "101",
		}
		maps.Copy(source, test.changed)
		err := source.continues(test.id, test.offset)
		if (err == nil) != (test.want == "") || !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("%+v: %v", test, err)
		}
	}
}

// A snapshot ends at its length or at its mark, also if it arrives byte by byte.
func TestSnapshotEnds(t *testing.T) {
	mark := strings.Repeat("m", 39) + "!"
	for sent, want := range map[string]string{
		"\n\n$4\r\ndata*1":                  "data",
		"\n$EOF:" + mark + "\r\nmmm" + mark: "mmm" + mark,
	} {
		for _, in := range []io.Reader{strings.NewReader(sent), iotest.OneByteReader(strings.NewReader(sent))} {
			var got bytes.Buffer
			if err := (&link{in: bufio.NewReader(in)}).snapshot(&got); got.String() != want || err != nil {
				t.Errorf("%q: %q, %v", sent, &got, err)
			}
		}
		cut := &link{in: bufio.NewReader(strings.NewReader(sent[:len(sent)-3]))}
		if cut.snapshot(io.Discard) == nil {
			t.Errorf("%q: a part counts as the whole", sent)
		}
	}
}

func TestHashTellsBordersApart(t *testing.T) {
	var a, b facts
	a.note(resp.BulkString("ab"), resp.BulkString("c"))
	b.note(resp.BulkString("a"), resp.BulkString("bc"))
	if a.agrees(&b) {
		t.Error("ab c equals a bc")
	}
}

func TestCountersAgree(t *testing.T) {
	target := facts{added: "7", maxDeleted: streamid.ID{MS: 3}}
	for source, want := range map[facts]bool{
		{added: "7", maxDeleted: streamid.ID{MS: 3}}: true,
		{added: "7", maxDeleted: streamid.ID{MS: 2}}: false,
		{added: "7"}: true,
		{added: "8"}: false,
		{}:           true,
	} {
		if target.agrees(&source) != want {
			t.Errorf("%+v: not %v", source, want)
		}
	}
}

func TestIDAfter(t *testing.T) {
	const most = "18446744073709551615"
	if next, exists := idAfter(idOf(resp.BulkString("7-" + most))); next != (streamid.ID{MS: 8}) || !exists {
		t.Error(next, exists)
	}
	if next, exists := idAfter(idOf(resp.BulkString(most + "-" + most))); exists {
		t.Error(next)
	}
}

func TestSpoolOfOtherSlotsIsRefused(t *testing.T) {
	dir := t.TempDir()
	before := &Import{source: &master{slots: slotRanges{{0, 99}}}}
	after := &Import{source: &master{slots: slotRanges{{0, 99}, {200, 200}}}}
	if err := errors.Join(os.Mkdir(before.source.spoolIn(dir), 0o700), checkSlots(dir, []*Import{before})); err != nil {
		t.Fatal(err)
	}
	if err := checkSlots(dir, []*Import{after}); !errors.Is(err, errSlotsMoved) {
		t.Error(err)
	}
}

// A spool sheds applied commands, and has the others after a restart. That deletes half-written files.
func TestSpool(t *testing.T) {
	dir := t.TempDir()
	s, err := openSpool(dir)
	if err != nil {
		t.Fatal(err)
	}
	s.update(func(st *state) { st.Source, st.Applied.Offset = "id", 7 })
	s.Write(append(make([]byte, shedBytes+1), "ab"...))
	s.update(func(st *state) { st.Applied.Offset += shedBytes + 1 })
	s.Write([]byte("c"))
	if !running(dir) {
		t.Error("the spool is not locked")
	}
	s.close()
	os.WriteFile(filepath.Join(dir, snapshotFile+".123.part"), nil, 0o600)
	os.WriteFile(filepath.Join(dir, commandsPrefix+"7"), nil, 0o600)
	if s, err = openSpool(dir); err != nil {
		t.Fatal(err)
	}
	defer s.close()
	files, _ := os.ReadDir(dir)
	if b, err := s.unapplied(100); string(b) != "abc" || s.received != shedBytes+11 || len(files) != 2 || s.state.Start == 7 {
		t.Errorf("%q, %v; up to %d; %v", b, err, s.received, files)
	}
}

func TestStepsUnderAPartitionsName(t *testing.T) {
	for line, added := range map[string]string{
		"XGROUP CREATE {p1.2}s g $ mkstream":               " ENTRIESREAD -1",
		"XGROUP CREATE {p1.2}s g $ MKSTREAM ENTRIESREAD 3": "",
		"XGROUP CREATE {p1.2}s MKSTREAM $":                 "",
		"XGROUP CREATE s g $ MKSTREAM":                     "",
		"XGROUP DESTROY {p1.2}s g":                         "",
	} {
		if got, err := stepsOf(&Import{Match: "*"}, line); got != line+added || err != nil {
			t.Errorf("%s: got %s, %v", line, got, err)
		}
	}
}
