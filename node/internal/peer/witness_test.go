package peer

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"millrace/shard/epoch"
	"millrace/shard/witness"
)

// testWitness notes the messages that it hears, and describes each log by their number.
type testWitness struct {
	mu    sync.Mutex
	heard []witness.Message
}

var testMessage = witness.Message{Own: witness.Mark{Start: 2, Run: 7}, Yours: witness.Mark{Start: 5, Run: 9}}

func (w *testWitness) Tell(string) witness.Message { return testMessage }
func (w *testWitness) Report() witness.Report      { return witness.Report{Forgot: "a cut"} }

func (w *testWitness) Hear(_ string, m witness.Message) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.heard = append(w.heard, m)
}

func (w *testWitness) all() []witness.Message {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.heard)
}

func (w *testWitness) LogView(shard uint32) witness.View {
	return witness.View{Hosted: true, Applied: uint64(len(w.all())), Log: &epoch.List{Last: uint64(shard)}}
}

// Both nodes have heard what the other one remembers before the first request is answered, and only then show their own marks.
func TestWitnessComesFirst(t *testing.T) {
	ws := []*testWitness{{}, {}}
	n := newNet(t, 2, func(i int, c *Config) { c.Witness, c.Limits.PingEvery = ws[i], time.Hour })
	a, b := n.nodes[0], n.nodes[1]
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if !a.link(b.id).await(ctx) {
		t.Fatal("no connection")
	}
	v, err := a.LogView(ctx, b.id, 7)
	if err != nil || v.Applied == 0 || v.Log.Last != 7 || len(ws[0].all()) == 0 {
		t.Fatalf("%+v, %v; a has heard %v", v, err, ws[0].all())
	}
	if r, err := a.Report(ctx, b.id); err != nil || r.Forgot != "a cut" {
		t.Fatalf("%+v, %v", r, err)
	}
	for _, w := range ws {
		if want := []witness.Message{{Yours: testMessage.Yours}, testMessage}; !slices.Equal(w.all(), want) {
			t.Errorf("heard %v, want %v", w.all(), want)
		}
	}
}
