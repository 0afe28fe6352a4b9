package sentinel

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"millrace/internal/format/database"
)

// world has the nodes a, b and c. Each string is a set of them.
type world struct {
	nodes                            map[string]*Directory
	leader, unready                  string
	full, refusing, faulty, stopping string
	electedAt                        time.Time // the leader leads from then on
	cut                              []string  // links, such as "ab"
	switches                         []string  // that c has announced, and "-b" when b is deposed
	released                         []string  // the calls of CutOff, such as "b:true"
	exchanges                        atomic.Int64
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
	r := Report{Node: m.id, Ready: !strings.Contains(m.unready+m.faulty+m.stopping, m.id)}
	r.Full, r.Faulty, r.Stopping = strings.Contains(m.full, m.id), strings.Contains(m.faulty, m.id), strings.Contains(m.stopping, m.id)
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
	m.exchanges.Add(1)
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

func (m member) CutOff(wasMaster bool) {
	m.released = append(m.released, fmt.Sprint(m.id, ":", wasMaster))
}

func (m member) Refuses(node string) bool { return strings.Contains(m.refusing, node) }

func (m member) Others() []string {
	return slices.DeleteFunc([]string{"a", "b", "c"}, func(id string) bool { return id == m.id })
}

// play runs a script in which b leads and has the name at first. "ask a b" demands that a names b, and "ask a b?" that it guesses b.
func play(t *testing.T, script string) *world {
	w := newWorld()
	sets := map[string]*string{"unready": &w.unready, "full": &w.full, "refusing": &w.refusing, "faulty": &w.faulty, "stopping": &w.stopping}
	for step := range strings.SplitSeq("ask c b;"+script, ";") {
		switch words := strings.Fields(step); words[0] {
		case "elect":
			w.leader, w.electedAt = words[1], time.Now().Add(time.Second)
		case "start":
			w.start(words[1])
		case "cut":
			w.cut = words[1:]
		case "ask":
			m := w.nodes[words[1]].Look(t.Context()).Masters[1]
			want, guessed := strings.CutSuffix(strings.Trim(words[2], "-"), "?")
			unaware := m.Node != "" && !guessed && !w.nodes[m.Node].IsMaster(m.Node)
			if m.Node != want || m.Guessed != guessed || unaware {
				t.Errorf("%s: %s: got %v, or that node does not know", script, step, m)
			}
			time.Sleep(time.Second)
		default:
			*sets[words[0]] = words[1]
		}
	}
	return w
}

func TestMasters(t *testing.T) {
	for _, tc := range []struct{ name, script, switches string }{
		{"a change of leader moves nothing", "elect a; ask a b; ask b b; ask c b", ""},
		{"nor does a restart of another node", "elect a; start a; ask a b; ask c b", ""},
		{"nor a shard without a leader", "elect -; ask a b", ""},
		{"the answer waits for the election", "cut ab bc; elect c; ask a c; ask c c", "bc"},
		{"but not for ever", "cut ab bc; elect -; ask c a", "ba"},
		{"a node that is not ready loses the name", "unready b; elect c; ask b c; unready -; elect b; ask c c", "bc"},
		{"a leader that is not ready gets none", "unready bc; elect c; ask c a", "ba"},
		{"no node is ready", "unready abc; ask c b?; stopping b; ask c a?; stopping abc; ask c -; stopping -; unready -; ask c b", ""},
		{"one broken link moves nothing", "cut ab; elect c; ask a b; ask c b", ""},
		{"a minority names the last master, and moves nothing", "cut ab ac; ask a b?; cut; ask a b; ask c b", ""},
		{"the old master returns", "ask b b; cut ab bc; elect c; ask b a?; ask c c; cut; elect b; ask b c", "-b bc"},
		{"a master that is cut off guesses a node that was ready", "unready a; ask b b; cut ab bc; elect c; ask b c?", "-b"},
		{"and that takes connections", "refusing a; cut ab bc; elect c; ask b c?; refusing ac; ask b -", ""},
		{"a node that starts in a minority guesses too", "cut ab ac; start a; ask a b?", ""},
		{"a full node keeps only its clients", "ask b b; full b; ask b a; ask c a", "ba"},
		{"nodes that fill in turn stop the name", "full b; ask c a; full a; ask c c; full c; ask c c", "ba ac"},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := play(t, tc.script)
			if got := strings.Join(w.switches, " "); got != tc.switches {
				t.Errorf("%s: switches %q, want %q", tc.name, got, tc.switches)
			}
		})
	}
}

func TestClientsOfACutOffNodeGo(t *testing.T) {
	for _, tc := range []struct{ name, script, released string }{
		{"a few times in a long outage", "cut ab bc; elect c" + strings.Repeat("; ask b a?", 20), "b:true b:true b:true b:true"},
		{"anew in the next outage", "cut ab ac; ask a b?; cut; ask a b; cut ab ac; ask a b?", "a:false a:false"},
		{"behind a bad link to a leader", "faulty b; elect c; ask b c", "b:true"},
		{"not if all nodes have the fault", "faulty abc; ask b b?", ""},
		{"not by plan", "unready b; elect c; ask b c", ""},
		{"long after the name has gone", "unready b; elect c; ask b c; unready -; cut ab bc; ask b c?", "b:true"},
		{"also those that another node's guess has sent", "cut ab bc; elect c; ask b a?; ask c c; cut; ask b c; cut ab ac; ask a c?", "b:true a:true"},
	} {
		synctest.Test(t, func(t *testing.T) {
			if got := strings.Join(play(t, tc.script).released, " "); got != tc.released {
				t.Errorf("%s: %q, want %q", tc.name, got, tc.released)
			}
		})
	}
}

func TestHandOverWaitsForTheEvents(t *testing.T) {
	for script, want := range map[string]string{"stopping b": "bc", "stopping abc": "", "cut ab bc": ""} {
		synctest.Test(t, func(t *testing.T) {
			w := play(t, script)
			w.leader = "c"
			ctx, cancel := context.WithCancel(t.Context())
			var running sync.WaitGroup
			running.Go(func() { w.nodes["c"].Run(ctx) })
			began := time.Now()
			w.nodes["b"].HandOver(ctx)
			if got := strings.Join(w.switches, " "); got != want || time.Since(began) > interval/5 {
				t.Errorf("%s: after %v, c has announced %q", script, time.Since(began), got)
			}
			cancel()
			running.Wait()
		})
	}
}

func TestClientsShareExchanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		var clients sync.WaitGroup
		for range 1000 {
			clients.Go(func() {
				if got := w.nodes["a"].Look(t.Context()).Masters[1].Node; got != "b" {
					t.Errorf("the master is %q", got)
				}
			})
		}
		clients.Wait()
		if n := w.exchanges.Load(); n > 4 {
			t.Errorf("%d exchanges", n)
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
