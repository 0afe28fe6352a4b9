package sentinel

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"millrace/internal/format/database"
)

// world has the nodes a, b and c. Each string is a set of them.
type world struct {
	nodes           map[string]*Directory
	leader, unready string
	electedAt       time.Time // the leader leads from then on
	cut             []string  // links, such as "ab"
	switches        []string  // that c has announced, and "-b" when b is deposed
	exchanges       int
}

type member struct {
	*world
	id string
}

func newWorld() *world {
	w := &world{nodes: make(map[string]*Directory), leader: "b"}
	for _, id := range []string{"a", "b", "c"} {
		w.start(id)
	}
	return w
}

func (w *world) start(id string) { w.nodes[id] = New([]Name{{"jobs", 1}}, member{w, id}) }

func (m member) Report() Report {
	r := Report{Node: m.id, Ready: !strings.Contains(m.unready, m.id)}
	if m.leader == m.id && !time.Now().Before(m.electedAt) {
		r.Leads = []database.Number{1}
	}
	for id := range m.nodes {
		if id != m.id && !slices.Contains(m.cut, min(id, m.id)+max(id, m.id)) {
			r.Links, r.Quorate = append(r.Links, id), true
		}
	}
	return r
}

func (m member) Exchange(_ context.Context, own Report) (all []Report) {
	m.exchanges++
	time.Sleep(time.Millisecond)
	for _, id := range own.Links {
		all = append(all, m.nodes[id].Hear(own))
	}
	return all
}

func (m member) Switched(_, from, to string) {
	if m.id == "c" {
		m.switches = append(m.switches, from+to)
	}
}

func (m member) Deposed() { m.switches = append(m.switches, "-"+m.id) }

// In each script, b leads and has the name at first. "ask a b" demands that a names b.
func TestMasters(t *testing.T) {
	for _, tc := range []struct{ name, script, switches string }{
		{"a change of leader moves nothing", "elect a; ask a b; ask b b; ask c b", ""},
		{"nor does a restart of another node", "elect a; start a; ask a b; ask c b", ""},
		{"nor a shard without a leader", "elect -; ask a b", ""},
		{"the answer waits for the election", "cut ab bc; elect c; ask a c; ask c c", "bc"},
		{"but not for ever", "cut ab bc; elect -; ask c a", "ba"},
		{"a node that is not ready loses the name", "unready b; elect c; ask b c; unready -; elect b; ask c c", "bc"},
		{"a leader that is not ready gets none", "unready bc; elect c; ask c a", "ba"},
		{"no node is ready", "unready abc; ask c -; unready -; ask c b", ""},
		{"one broken link moves nothing", "cut ab; elect c; ask a b; ask c b", ""},
		{"a minority names nobody, and moves nothing", "cut ab ac; ask a -; cut; ask a b; ask c b", ""},
		{"the old master returns", "ask b b; cut ab bc; elect c; ask b -; ask c c; cut; elect b; ask b c", "-b bc"},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld()
			for step := range strings.SplitSeq("ask c b;"+tc.script, ";") {
				switch words := strings.Fields(step); words[0] {
				case "elect":
					w.leader, w.electedAt = words[1], time.Now().Add(time.Second)
				case "start":
					w.start(words[1])
				case "cut":
					w.cut = words[1:]
				case "unready":
					w.unready = words[1]
				case "ask":
					got := w.nodes[words[1]].Masters(t.Context())[1].Node
					if got != strings.Trim(words[2], "-") || got != "" && !w.nodes[got].IsMaster(got) {
						t.Errorf("%s: %s: got %q, or that node does not know", tc.name, step, got)
					}
					time.Sleep(time.Second)
				}
			}
			if got := strings.Join(w.switches, " "); got != tc.switches {
				t.Errorf("%s: switches %q, want %q", tc.name, got, tc.switches)
			}
		})
	}
}

func TestClientsShareExchanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		var clients sync.WaitGroup
		for range 1000 {
			clients.Go(func() {
				if got := w.nodes["a"].Masters(t.Context())[1].Node; got != "b" {
					t.Errorf("the master is %q", got)
				}
			})
		}
		clients.Wait()
		if w.exchanges > 4 {
			t.Errorf("%d exchanges", w.exchanges)
		}
	})
}

func TestParseNames(t *testing.T) {
	for text, want := range map[string]string{
		"mymaster": "[mymaster=1]", " jobs = 2, cache=0,": "[cache=0 jobs=2]", "": "[] <nil>",
		"a=16": "from 0 to 15", "a=": "from 0 to 15", "a,a=2": "twice", "a:2": "NAME=DATABASE", "a b": "NAME=DATABASE", "=1": "NAME=DATABASE",
	} {
		if got := fmt.Sprint(ParseNames(strings.Split(text, ","), 0)); !strings.Contains(got, want) {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}

func FuzzParseNames(f *testing.F) {
	f.Add(" jobs = 2")
	f.Fuzz(func(t *testing.T, item string) {
		names, _ := ParseNames([]string{item}, 15)
		for _, n := range names {
			if again, err := ParseNames([]string{n.String()}, 0); !slices.Equal(again, names) {
				t.Errorf("%v is read as %v: %v", n, again, err)
			}
		}
	})
}
