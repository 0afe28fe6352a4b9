package replay

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"millrace/resp"
	"millrace/test/chaos/client"
)

// The first attempt comes after its recall, and the reply to the second one is lost.
func TestRecalledAttempts(t *testing.T) {
	const read = " GROUP g s1 COUNT 1 STREAMS s >"
	setup := []string{"XGROUP CREATE s g 0 MKSTREAM", "XADD s * f a", "XADD s * f b"}
	for _, tc := range []struct {
		got      entry
		problems int
	}{{entry{id: ID{MS: 5}, fields: []string{"f", "a"}}, 0}, {entry{id: ID{MS: 5, Seq: 1}, fields: []string{"f", "b"}}, 1}} {
		s := Shard{Ops: []Op{{
			Session: 1, Commands: [][]string{strings.Fields("XREADGROUP" + read)}, Outcome: client.Replied,
			Reply: resp.Array(resp.Array(resp.BulkString("s"), resp.Array(tc.got.value()))),
		}}}
		logged := func(lines ...string) {
			for _, line := range lines {
				s.Log = append(s.Log, Record{NowMS: 5, Calls: []Call{{Commands: [][]string{strings.Fields(line)}}}})
			}
		}
		for _, line := range setup {
			s.Setup = append(s.Setup, strings.Fields(line))
		}
		logged(setup...)
		logged("_XRECALL _ATTEMPT x"+read, "XREADGROUP _ATTEMPT x"+read, "XREADGROUP _ATTEMPT y"+read, "_XRECALL _ATTEMPT y"+read)
		problems := 0
		Check(&s, func(format string, args ...any) {
			problems++
			t.Logf(format, args...)
		})
		if problems != tc.problems {
			t.Errorf("the reply %v makes %d problems, want %d", tc.got.id, problems, tc.problems)
		}
	}
}

// twins runs calls in the server's state machine and in the model.
type twins struct {
	server *machine
	checker
}

// run returns the reply of the server to the last command of a call, and that of the model to all of it.
func (w *twins) run(call Call) (server, model resp.Value) {
	w.server.t.Helper()
	logged := call.Commands
	if call.attempt != "" {
		name := "XREADGROUP"
		if call.recalls {
			name = "_XRECALL"
		}
		logged = [][]string{slices.Concat([]string{name, "_ATTEMPT", call.attempt}, call.Commands[0][1:])}
	}
	replies := w.server.do(w.model.NowMS, logged)
	model, _, err := w.do(call)
	if err != nil {
		w.server.t.Fatal(err)
	}
	return AsSent(replies[len(replies)-1]), model
}

// compareRecall recalls the attempt of a read, and compares the answers and the stream after it.
func (w *twins) compareRecall(read Call) {
	w.server.t.Helper()
	words := read.Commands[0]
	read.recalls = true
	got, want := w.run(read)
	if strings.HasPrefix(string(got.Str), "INDOUBT") { // the client gets no reply to compare
		got = resp.NullArray()
	}
	if shown(got) != shown(want) {
		w.server.t.Fatalf("the recall of %q\nserver %s\nmodel  %s", words, shown(got), shown(want))
	}
	got, want = w.run(Call{Commands: [][]string{{"XINFO", "STREAM", words[len(words)-2], "FULL", "COUNT", "0"}}})
	if got = without(got, unmodelled); shown(got) != shown(want) {
		w.server.t.Fatalf("after the recall of %q\nserver %s\nmodel  %s", words, shown(got), shown(want))
	}
}

// TestModelRecalls loses the replies to some reads of a Player. Entries end, go and change hands before the recalls come.
func TestModelRecalls(t *testing.T) {
	// With 0, an entry has ended and is not yet deleted. With 12, a trim takes all that a read with NOACK has got.
	for _, seed := range []uint64{0, 12} {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w := twins{server: newMachine(t), model: NewModel()}
			w.model.NowMS = 1_000_000
			p := &Player{History: &History{}, Streams: []string{"a"}, Rand: rand.New(rand.NewPCG(seed, 2))}
			for _, words := range Setup("a") {
				w.run(Call{Commands: [][]string{words}})
			}
			var lost []Call
			for n := range 2000 {
				w.model.NowMS += int64(p.Rand.IntN(30))
				if p.Rand.IntN(10) == 0 {
					w.run(Call{Commands: [][]string{{"_DUE"}}})
				}
				if len(lost) > 0 && p.Rand.IntN(10) == 0 {
					w.compareRecall(lost[0])
					lost = lost[1:]
				}
				op := p.Next()
				call, words := Call{Multi: len(op.Commands) > 1, Commands: op.Commands}, op.Commands[0]
				readsNew := words[0] == "XREADGROUP" && words[len(words)-1] == ">"
				if readsNew && p.Rand.IntN(2) == 0 {
					call.attempt, op.Outcome = fmt.Sprintf("%08d%08d", n, 1), client.Unknown
					lost = append(lost, call)
				}
				_, op.Reply = w.run(call)
				p.Ended(op)
			}
		})
	}
}
