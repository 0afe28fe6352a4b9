package placement

import (
	"context"
	"slices"
	"strings"
	"testing"
)

// replacement is a change of a settled cluster that gives replicas or votes to the new node n.
type replacement struct {
	name, nodes string
	replicas    int
	dead        string     // nodes that die before n joins
	commands    [][]string // of the operator, after n has joined
	silent      bool       // enough time passes for the dead nodes to be declared dead
	zones       map[string]string
}

func replaceBy(old, heir string) []string { return []string{"NODE.LEAVE", id(old), "0", id(heir)} }
func decommission(old string) []string    { return []string{"NODE.LEAVE", id(old), "0"} }

var replacements = []replacement{
	{name: "a dead one of three is replaced", nodes: "a b c", replicas: 3, dead: "c", commands: [][]string{replaceBy("c", "n")}},
	{name: "the dead founder is decommissioned", nodes: "a b c", replicas: 3, dead: "a", commands: [][]string{decommission("a")}},
	{name: "a dead one of three is declared dead", nodes: "a b c", replicas: 3, dead: "c", silent: true},
	{name: "a living one of three is replaced", nodes: "a b c", replicas: 3, commands: [][]string{replaceBy("a", "n")}},
	{name: "a living one of three is decommissioned", nodes: "a b c", replicas: 3, commands: [][]string{decommission("b")}},
	{name: "replicas are spread to a fourth node", nodes: "a b c", replicas: 3},
	{name: "a dead one of four is replaced", nodes: "a b c d", replicas: 3, dead: "b", commands: [][]string{replaceBy("b", "n")}},
	{name: "a fifth node joins while one is dead", nodes: "a b c d", replicas: 3, dead: "c", zones: map[string]string{"b": "z=1", "c": "z=2", "d": "z=1", "n": "z=3"}},
	{name: "a dead one of five is replaced", nodes: "a b c d e", replicas: 3, dead: "c", commands: [][]string{replaceBy("c", "n")}},
	{name: "one of two dead ones of five is replaced", nodes: "a b c d e", replicas: 5, dead: "b c", commands: [][]string{replaceBy("c", "n")}},
	{name: "a living and a dead one leave", nodes: "a b c d", replicas: 3, dead: "c", commands: [][]string{decommission("a"), decommission("c")}},
}

// run takes at most limit steps, one after the other, and returns their number.
func (w *world) run(limit int, rested bool) (taken int) {
	c := Controller{world: w}
	for range 100 {
		w.tick()
		o := w.look(true)
		if !rested {
			o.Away, o.Silent = nil, nil
		}
		for _, s := range Plan(w.Map(), o) {
			if taken == limit {
				return taken
			}
			_ = c.take(context.Background(), s) // the next plan sees a refusal
			taken++
		}
	}
	return taken
}

// begin returns the cluster at the start of the replacement.
func (r *replacement) begin(t *testing.T) *world {
	nodes := strings.Fields(r.nodes)
	w := newWorld(t, 3, r.replicas, len(nodes), nodes[0])
	w.zones = r.zones
	for _, n := range nodes[1:] {
		if err := w.join(n); err != nil {
			t.Fatal(err)
		}
		w.run(-1, true)
	}
	for n := range strings.FieldsSeq(r.dead) {
		w.setAlive(id(n), false)
	}
	if err := w.join("n"); err != nil {
		t.Fatal(err)
	}
	for _, argv := range r.commands {
		if err := w.Propose(context.Background(), argv); err != nil {
			t.Fatal(err)
		}
	}
	return w
}

// TestNewNodeDiesAtEveryStep kills the new node after each step of a replacement. Every shard and the meta group
// must keep a leader, and the replacement must end once that node is back.
func TestNewNodeDiesAtEveryStep(t *testing.T) {
	for _, r := range replacements {
		t.Run(r.name, func(t *testing.T) {
			whole := r.begin(t)
			steps := whole.run(-1, r.silent)
			if !whole.hasVote(id("n")) {
				t.Fatalf("the new node has no vote after %d steps", steps)
			}
			for at := range steps + 1 {
				w := r.begin(t)
				w.run(at, r.silent)
				w.setAlive(id("n"), false)
				w.run(-1, r.silent)
				for shard, s := range w.shards {
					if s.leader == "" {
						t.Fatalf("after step %d, shard %d has the voters %q and no leader", at, shard, names(s.voters))
					}
				}
				w.setAlive(id("n"), true)
				w.run(-1, r.silent)
				for _, s := range w.Map().Shards {
					voters := w.shards[s.ID].voters
					if len(voters) != r.replicas || slices.ContainsFunc(voters, func(v string) bool { return w.Map().Node(v).State != Active }) {
						t.Fatalf("after step %d, shard %d ends with the voters %q", at, s.ID, names(voters))
					}
				}
				if len(w.wrong) > 0 {
					t.Fatalf("after step %d: %s", at, w.wrong[0])
				}
			}
		})
	}
}
