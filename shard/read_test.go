package shard

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"millrace/internal/protocol/call"
)

// answersProber answers as it is told. Other nodes never answer.
type answersProber map[string]call.Probe

func (p answersProber) Probe(ctx context.Context, node string, _ uint32) (call.Probe, error) {
	switch a, ok := p[node]; {
	case !ok:
		<-ctx.Done()
		return call.Probe{}, ctx.Err()
	case a == call.Probe{}:
		return a, errors.New("unreachable")
	default:
		return a, nil
	}
}

// fakeRaft answers the questions that a read index asks of Raft.
type fakeRaft struct {
	term  uint64
	state raft.RaftState
	conf  raft.Configuration
}

func (f fakeRaft) CommitIndex() uint64                        { return 1 }
func (f fakeRaft) CurrentTerm() uint64                        { return f.term }
func (f fakeRaft) State() raft.RaftState                      { return f.state }
func (f fakeRaft) GetConfiguration() raft.ConfigurationFuture { return fakeConfig{conf: f.conf} }

type fakeConfig struct {
	raft.ConfigurationFuture
	conf raft.Configuration
}

func (f fakeConfig) Error() error                      { return nil }
func (f fakeConfig) Configuration() raft.Configuration { return f.conf }

// A leader needs a majority of the voters, itself included, that know no later term.
func TestPoll(t *testing.T) {
	at := func(term uint64) call.Probe { return call.Probe{Hosted: true, Term: term} }
	servers := func(voters string, nonvoters string) (c raft.Configuration) {
		for _, v := range voters {
			c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(v), Suffrage: raft.Voter})
		}
		for _, v := range nonvoters {
			c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(v), Suffrage: raft.Nonvoter})
		}
		return c
	}
	leader := func(voters, nonvoters string) fakeRaft { return fakeRaft{5, raft.Leader, servers(voters, nonvoters)} }
	for _, c := range []struct {
		name  string
		raft  fakeRaft
		peers answersProber
		want  bool
	}{
		{"alone", leader("a", ""), nil, true},
		{"alone, with a non-voter", leader("a", "b"), nil, true},
		{"one of two agrees", leader("abc", ""), answersProber{"b": at(5)}, true},
		{"in an older term still", leader("abc", ""), answersProber{"b": at(4)}, true},
		{"one agrees, one knows better", leader("abc", ""), answersProber{"b": at(6), "c": at(5)}, true},
		{"both know better", leader("abc", ""), answersProber{"b": at(6), "c": at(7)}, false},
		{"nobody answers", leader("abc", ""), nil, false},
		{"nobody can be reached", leader("abc", ""), answersProber{"b": {}, "c": {}}, false},
		{"no replica there", leader("abc", ""), answersProber{"b": {Term: 5}, "c": {Term: 5}}, false},
		{"no raft runs there", leader("abc", ""), answersProber{"b": at(0), "c": at(0)}, false},
		{"only non-voters agree", leader("abc", "xy"), answersProber{"x": at(5), "y": at(5)}, false},
		{"two of five are too few", leader("abcde", ""), answersProber{"b": at(5), "c": {}, "d": {}, "e": {}}, false},
		{"three of five are enough", leader("abcde", ""), answersProber{"b": at(5), "c": {}, "d": at(3), "e": {}}, true},
		{"two of four are too few", leader("abcd", ""), answersProber{"b": at(5), "c": {}, "d": {}}, false},
		{"not a voter itself", leader("bc", "a"), answersProber{"b": at(5), "c": at(5)}, false},
		{"not a leader", fakeRaft{5, raft.Follower, servers("a", "")}, nil, false},
		{"leader of a later term", fakeRaft{6, raft.Leader, servers("a", "")}, nil, false},
	} {
		runOnFakeClock(t, c.name, func(t *testing.T) {
			cfg := &Config{NodeID: "a", Prober: c.peers, Timing: Timing{}.withDefaults()}
			sh := newShared(cfg)
			r := newReads(sh, newViewer(sh))
			defer r.cancel()
			if got := r.poll(5, c.raft); got != c.want {
				t.Fatalf("%v", got)
			}
		})
	}
}

// askedProber notes which nodes are asked.
type askedProber struct {
	answersProber
	mu    sync.Mutex
	asked []string // guarded by mu
}

func (p *askedProber) Probe(ctx context.Context, node string, shard uint32) (call.Probe, error) {
	p.mu.Lock()
	p.asked = append(p.asked, node)
	p.mu.Unlock()
	return p.answersProber.Probe(ctx, node, shard)
}

// The ally is asked alone, and all voters are if it does not confirm the term.
func TestAlly(t *testing.T) { onFakeClock(t, testAlly) }

func testAlly(t *testing.T) {
	yes, later := call.Probe{Hosted: true, Term: 5}, call.Probe{Hosted: true, Term: 6}
	for _, tc := range []struct {
		ally  string
		peers answersProber
		asked string
	}{
		{"b", answersProber{"b": yes, "c": yes}, "[b]"},
		{"", answersProber{"b": yes, "c": yes}, "[b c]"},
		{"gone", answersProber{"b": yes, "c": yes}, "[b c]"},
		{"b", answersProber{"b": {}, "c": yes}, "[b b c]"},
		{"b", answersProber{"b": later, "c": yes}, "[b b c]"},
		{"b", answersProber{"c": yes}, "[b b c]"}, // b does not answer
	} {
		p := &askedProber{answersProber: tc.peers}
		sh := newShared(&Config{NodeID: "a", Prober: p, Timing: Timing{Probe: time.Minute}})
		r := newReads(sh, newViewer(sh))
		r.ally = tc.ally
		conf := raft.Configuration{Servers: []raft.Server{{ID: "a"}, {ID: "b"}, {ID: "c"}}}
		if !r.poll(5, fakeRaft{5, raft.Leader, conf}) {
			t.Errorf("ally %q, answers %v: not confirmed", tc.ally, tc.peers)
		}
		slices.Sort(p.asked)
		if got := fmt.Sprint(p.asked); got != tc.asked {
			t.Errorf("ally %q, answers %v: asked %s, want %s", tc.ally, tc.peers, got, tc.asked)
		}
		r.cancel()
	}
}

// A function that asks for an index while others that waited for it run is run after
// them.
func TestGateKeepsOrder(t *testing.T) {
	var g gate
	var ran []string
	g.when(5, func(error) {
		g.when(5, func(error) { ran = append(ran, "second") })
		ran = append(ran, "first")
	})
	g.advance(4)
	g.advance(5)
	g.when(5, func(error) { ran = append(ran, "third") })
	if !slices.Equal(ran, []string{"first", "second", "third"}) {
		t.Errorf("ran %v", ran)
	}
	g.shut(call.ErrStopping)
	g.when(5, func(err error) {
		if err != call.ErrStopping {
			t.Errorf("after the end: %v", err)
		}
	})
}

// The reads of a pipeline share a call, a read index and a view, and each has its own reply. The
// shard leaves the last ones out when the others answer much.
func TestReadsOfAPipeline(t *testing.T) { onFakeClock(t, testReadsOfAPipeline) }

func testReadsOfAPipeline(t *testing.T) {
	c := newStreamCluster(t, "a", "b", "c")
	c.startAll()
	l := c.leader()
	for i := range 3 {
		l.mustDo(t, call.Write, "SET", fmt.Sprint("small", i), fmt.Sprint(i))
	}
	l.mustDo(t, call.Write, "SET", "large", strings.Repeat("x", 100<<10))
	l.mustDo(t, call.Write, "SET", "huge", strings.Repeat("x", 1<<20))
	var replies, copies [][]byte
	read := func(keys ...string) (sizes []int) {
		t.Helper()
		before := l.shard.Status().Polls
		cl, done := newCall(call.Read, l.shard.lead.leads())
		cl.Cmds = nil
		for _, k := range keys {
			cl.Cmds = append(cl.Cmds, words("GET", k))
		}
		l.shard.Submit(cl)
		res := <-done
		if res.Err != nil {
			t.Fatal(res.Err)
		}
		if polls := l.shard.Status().Polls - before; polls != 1 {
			t.Errorf("%d reads took %d read indexes, want 1", len(keys), polls)
		}
		for i := range res.Replies() {
			reply, _ := res.ReplyTo(i)
			sizes = append(sizes, len(reply))
			replies, copies = append(replies, reply), append(copies, slices.Clone(reply))
		}
		return sizes
	}
	const small, large, huge = 7, 100<<10 + 11, 1<<20 + 12 // with "$n\r\n" and "\r\n"
	for _, tc := range []struct {
		keys []string
		want []int
	}{
		{[]string{"small0"}, []int{small}},
		{[]string{"small0", "none", "small1", "small2"}, []int{small, 5, small, small}},
		{[]string{"large", "large", "small0"}, []int{large, large}},
		{[]string{"small0", "huge", "small1"}, []int{small}},
		{[]string{"huge", "small0"}, []int{huge}},
	} {
		if got := read(tc.keys...); !slices.Equal(got, tc.want) {
			t.Errorf("GET of %v: replies of %v bytes, want %v", tc.keys, got, tc.want)
		}
	}
	if !slices.EqualFunc(replies, copies, slices.Equal) {
		t.Error("a later read has overwritten a reply")
	}
}
