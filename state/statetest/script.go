package statetest

import (
	"bytes"
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/cockroachdb/datadriven"
	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/base/level"
	"millrace/internal/format/detail"
	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/resp"
	"millrace/state"
)

// RunScripts runs each script in the directory testdata as a subtest, and fails if there is none.
func RunScripts(t *testing.T) {
	paths := scriptsIn(t, "testdata")
	if len(paths) == 0 {
		t.Fatal("testdata has no scripts")
	}
	for _, path := range paths {
		t.Run(filepath.Base(path), func(t *testing.T) { RunScript(t, path) })
	}
}

// RunScript runs a script with each batching. All must give the replies in the script, and those with one command in a
// record must leave the same records.
func RunScript(t *testing.T, path string) {
	var first string
	for _, mode := range []Batching{BatchEach, BatchKeep, BatchWhole} {
		s := NewSession(t, mode)
		datadriven.RunTest(t, path, s.Directive)
		switch records := s.Records(); {
		case mode == BatchEach:
			first = records
		case records != first:
			t.Errorf("batching %d leaves other records:\n%s\nthan batching %d:\n%s", mode, records, BatchEach, first)
		}
		s.End()
	}
	if flag.Lookup("rewrite").Value.String() == "true" {
		return
	}
	for _, mode := range []Batching{RecordBlock, RecordWhole} {
		s := NewSession(t, mode)
		datadriven.RunTest(t, path, s.Directive)
		s.Check(t)
		s.End()
	}
}

// AllScripts returns the paths of the scripts of the state machine and of all its data types, sorted by file name. It works from
// any directory of the module. It fails if it finds no script, or two with the same name.
func AllScripts(t testing.TB) []string {
	t.Helper()
	root := moduleRoot(t)
	var paths []string
	for _, packages := range []string{"state", "state/*", "state/internal/*", "stream"} {
		dirs, err := filepath.Glob(filepath.Join(root, packages, "testdata"))
		if err != nil {
			t.Fatal(err)
		}
		for _, dir := range dirs {
			paths = append(paths, scriptsIn(t, dir)...)
		}
	}
	if len(paths) == 0 {
		t.Fatalf("there are no scripts below %s", root)
	}
	slices.SortFunc(paths, func(a, b string) int { return strings.Compare(filepath.Base(a), filepath.Base(b)) })
	for i, path := range paths[1:] {
		if filepath.Base(path) == filepath.Base(paths[i]) {
			t.Fatalf("%s and %s have the same name", paths[i], path)
		}
	}
	return paths
}

// scriptsIn returns the paths of the files in dir. Subdirectories hold other data.
func scriptsIn(t testing.TB, dir string) (paths []string) {
	t.Helper()
	files, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		if !f.IsDir() {
			paths = append(paths, filepath.Join(dir, f.Name()))
		}
	}
	return paths
}

// moduleRoot returns the relative path of the nearest directory with a go.mod.
func moduleRoot(t testing.TB) string {
	t.Helper()
	const maxDepth = 8
	dir := "."
	for range maxDepth {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir
		}
		dir = filepath.Join(dir, "..")
	}
	t.Fatal("the test does not run inside the module")
	return ""
}

// Batching decides which commands of a script share a batch. It must not change any reply.
type Batching int

const (
	BatchEach  Batching = iota // a batch for each command; the state drops its caches before it
	BatchKeep                  // a batch for each command
	BatchWhole                 // one batch for all commands, flushed at the end
	// The last two are BatchWhole with several commands in a record, so that they store other blocks.
	RecordBlock // a record for each block of the script
	RecordWhole // one record for each batch
)

// Session runs a script on one state.
type Session struct {
	Rig   *Rig
	mode  Batching
	Batch *pebble.Batch // of BatchWhole
}

// NewSession returns a session on an empty state.
func NewSession(t testing.TB, mode Batching) *Session {
	s := &Session{Rig: NewRig(t), mode: mode}
	s.begin()
	return s
}

func (s *Session) begin() {
	if s.mode >= BatchWhole {
		s.Batch = s.Rig.DB.NewIndexedBatch()
	}
	if s.mode >= RecordBlock {
		s.Rig.State.BeginRecord()
	}
}

// End commits the batch of BatchWhole.
func (s *Session) End() {
	if s.Batch == nil {
		return
	}
	if err := s.Rig.State.Flush(pebblekv.NewBatch(s.Batch)); err != nil {
		s.Rig.T.Fatal(err)
	}
	if err := s.Batch.Commit(pebble.NoSync); err != nil {
		s.Rig.T.Fatal(err)
	}
	s.Rig.Committed()
	s.Batch = nil
}

// Do runs commands as one record. As the router does, it refuses all of them when the words
// of one are wrong.
func (s *Session) Do(cmds ...[][]byte) []resp.Value {
	cmds = slices.Clone(cmds)
	for i, argv := range cmds {
		c, refusal := state.Lookup(argv)
		if c == nil && refusal == nil {
			s.Rig.T.Fatalf("%q is not in the table", argv[0])
		}
		if refusal == nil && c.Check != nil {
			refusal = c.Check(argv)
		}
		if refusal != nil {
			return []resp.Value{detail.Shown(refusal)}
		}
		cmds[i] = c.Resolved(argv)
	}
	switch {
	case s.mode >= BatchWhole:
		replies, refusal, err := s.Rig.State.Apply(checkedBatch{pebblekv.NewBatch(s.Batch)}, s.Rig.NowMS, cmds)
		if err != nil || refusal != nil {
			s.Rig.T.Fatalf("%s: %v, %v", cmds, refusal, err)
		}
		return replies
	case s.mode == BatchEach:
		s.Rig.State.Reset()
	}
	if len(cmds) == 1 {
		return []resp.Value{s.Rig.Run(cmds[0])}
	}
	return s.Rig.Apply(cmds...)
}

// Check ends the batch, and fails the test if the records disagree.
func (s *Session) Check(t *testing.T) {
	s.End()
	defer s.begin()
	if err := state.Check(s.Rig.Reader(), 0, kv.Slots-1); err != nil {
		t.Fatal(err)
	}
}

// Directive runs one block of a script and returns its output.
func (s *Session) Directive(t *testing.T, d *datadriven.TestData) string {
	proto := 2
	if d.HasArg("proto") {
		d.ScanArgs(t, "proto", &proto)
	}
	if d.HasArg("now") {
		d.ScanArgs(t, "now", &s.Rig.NowMS)
	}
	if d.HasArg("level") {
		var l int
		d.ScanArgs(t, "level", &l)
		s.Rig.State.SetLevel(uint8(l))
	}
	if s.mode == RecordBlock {
		if err := s.Rig.State.EndRecord(pebblekv.NewBatch(s.Batch)); err != nil {
			t.Fatal(err)
		}
		s.Rig.State.BeginRecord()
	}
	var lines [][][]byte
	for line := range strings.Lines(d.Input) {
		lines = append(lines, Argv(ScriptWords(t, line)...))
	}
	var out strings.Builder
	switch d.Cmd {
	case "run":
		for _, argv := range lines {
			fmt.Fprintln(&out, PrintReply(s.Do(argv)[0], proto, d.HasArg("hex")))
		}
	case "exec":
		for _, v := range s.Do(lines...) {
			fmt.Fprintln(&out, resp.Print(v, proto))
		}
	case "type":
		s.End()
		for _, argv := range lines {
			s.Rig.putString(string(argv[0]))
		}
		s.begin()
	case "reset":
		s.End()
		lo, hi := kv.SlotBounds(0, kv.Slots-1)
		if err := s.Rig.DB.DeleteRange(lo, hi, pebble.NoSync); err != nil {
			t.Fatal(err)
		}
		s.Rig.State.Reset()
		s.Rig.State.SetLevel(level.Served.Max)
		s.begin()
	case "records":
		if s.mode >= RecordBlock {
			s.Check(t)
			return d.Expected
		}
		return s.Records()
	case "check":
		s.End()
		defer s.begin()
		if err := state.Check(pebblekv.Reader{R: s.Rig.DB}, 0, kv.Slots-1); err != nil {
			return err.Error()
		}
		return "ok"
	default:
		d.Fatalf(t, "unknown directive %q", d.Cmd)
	}
	return out.String()
}

// ScriptWords returns the words of a line of a script.
func ScriptWords(t Failer, line string) []string {
	words := SplitWords(strings.TrimSpace(line))
	for i, w := range words {
		if digits, ok := strings.CutPrefix(w, "hex:"); ok {
			b, err := hex.DecodeString(digits)
			if err != nil {
				t.Fatalf("%s: %v", w, err)
			}
			words[i] = string(b)
		}
	}
	return words
}

// PrintReply returns a reply in the form of the scripts.
func PrintReply(v resp.Value, proto int, inHex bool) string {
	if inHex && bytes.ContainsFunc(v.Str, unicode.IsControl) {
		return fmt.Sprintf("hex:%x", v.Str)
	}
	return resp.Print(v, proto)
}

// Records ends the batch, and returns all records as text.
func (s *Session) Records() string {
	s.End()
	defer s.begin()
	return s.Rig.Records()
}

// SplitWords splits a line at the blanks outside quotes.
func SplitWords(line string) []string {
	var words []string
	var word strings.Builder
	open, quoted := false, false
	for _, c := range line {
		switch {
		case c == '"':
			quoted, open = !quoted, true
		case c == ' ' && !quoted:
			if open {
				words = append(words, word.String())
			}
			word.Reset()
			open = false
		default:
			word.WriteRune(c)
			open = true
		}
	}
	if open {
		words = append(words, word.String())
	}
	return words
}
