package dispatch

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/datadriven"

	"millrace/internal/protocol/call"
)

// TestScripts runs the files in testdata, which -rewrite updates. A script plays the caller, the
// nodes and the clock of one pipeline, on one goroutine. After each command the resolvers take a
// step and the pipeline is flushed. The output has the calls that were sent and the jobs that ended.
//
// The first letter of a job's name is its kind: w for Write, r for Read, s for a stale read, b for
// Block, a for Admin, k for a Write with a request ID. When shard 1 is split, names that end in x go to shard 2, and those that end in y
// to shard 3. The nodes are a, b and c, and "a@1" is node a in term 1. The last letter of a name is also its stream.
//
//	leader NODE=TERM [shard=N]       gives a hint; the default shard is 1
//	forget                           drops the hint
//	add JOB… [shard=N]               Pipeline.Add
//	beside JOB…                      Pipeline.AddBeside; the second letter of a part's name is p
//	start JOB… [block=MS]            Pipeline.Start; the deadline is a second after the block time
//	ahead JOB, cancel JOB, abandon JOB
//	answer JOB=RESULT…               answers the call that begins with JOB; ask-a is the question to a
//	tick MS                          advances the clock; 150 ms outlast any backoff
//	pause, resume                    the owners have no room for replies, or have it again
//	split                            the map gets shards 2 and 3 in the place of shard 1
//	replica APPLIED LAST             sets how far this node is, and where the log of the leader ends; the first one turns checks on
//	working yes|no                   says whether probes find the leader running a record, and turns probes on
//	advancing                        lets each probe find the leader one record further
//	due JOB                          prints how far Job.Postponed moves the present, with a grace of a second
//	stalled JOB                      prints Job.StalledSince
//	readonly                         Pipeline.ExpectStale
//	close                            Dispatcher.Close
//
// A RESULT is ok, first (only the first of several reads was run), a key of failures, or (NODE,TERM)
// for the refusal of a replica that knows the leader. The inquiry about k1 is ask-k1, and its RESULT may be a key of verdicts.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		synctest.Test(t, func(t *testing.T) { // for the checkers, which are the only goroutines
			s := newScript()
			defer s.d.Close()
			datadriven.RunTest(t, path, s.run)
		})
	})
}

var failures = map[string]error{
	"overloaded": call.ErrOverloaded, "notsent": call.ErrNotSent, "indoubt": call.ErrInDoubt, "toolarge": call.ErrTooLarge,
	"moved": call.ErrMoved, "canceled": call.ErrCanceled, "noshard": call.ErrNoShard, "noleader": &call.NotLeader{},
	"cold": call.ErrCold, "nospace": call.ErrNoSpace,
}

var kinds = map[byte]call.Kind{'w': call.Write, 'r': call.Read, 's': call.Read, 'b': call.Block, 'a': call.Admin, 'k': call.Write}

var verdicts = map[string]string{
	"applied": string(call.Applied) + "the kept reply", "never": string(call.NeverApplied), "forgotten": string(call.Forgotten),
}

// script is the whole environment of a pipeline: its Backend, its Leaders and its clock.
type script struct {
	d  *Dispatcher
	p  *Pipeline
	mu sync.Mutex

	nowNS         atomic.Int64
	hintsMu       sync.Mutex // monitors read the hints too
	hints         map[uint32]call.NotLeader
	split, paused bool
	woken         atomic.Bool // the pipeline has asked for a Flush
	jobs          map[string]*Job
	calls         map[string]*call.Call // without an answer
	requests      map[call.RequestID]string
	out           strings.Builder

	applied, last atomic.Uint64 // see the command replica
	working       atomic.Bool
	advanced      atomic.Uint64     // the applied index of the leader; zero until the command advancing
	lanes         map[string]uint32 // of the last attempt of each job
}

func newScript() *script {
	s := &script{hints: make(map[uint32]call.NotLeader), jobs: make(map[string]*Job), calls: make(map[string]*call.Call)}
	s.requests, s.lanes = make(map[call.RequestID]string), make(map[string]uint32)
	s.d = New(Config{
		Self: "c", Backend: s, Leaders: s, Now: s.nowNS.Load,
		Informants: func(uint32) []string { return []string{"a", "b", "c"} },
		WasSplit:   func(shard uint32) bool { return s.split && shard == 1 },
		Locate: func(cmds [][][]byte) (uint32, bool) {
			name := cmds[0][0]
			shard, ok := map[byte]uint32{'x': 2, 'y': 3}[name[len(name)-1]]
			return shard, ok
		},
		ColdKeys:       func(cmds [][][]byte) [][]byte { return [][]byte{cmds[0][0][len(cmds[0][0])-1:]} },
		IsPart:         func(j *Job) bool { return bytes.HasPrefix(j.Cmds[0][0], []byte("wp")) },
		WantsRequestID: func(j *Job) bool { return j.Cmds[0][0][0] == 'k' },
		RetryTimeout:   5 * time.Second, OutageTimeout: 100 * time.Millisecond, ReadsPerCall: 3,
	})
	s.d.start = func(*resolver) {}
	s.p = s.d.NewPipeline(&s.mu, func() { s.woken.Store(true) })
	return s
}

func (s *script) Get(shard uint32) (string, uint64) {
	s.hintsMu.Lock()
	defer s.hintsMu.Unlock()
	return s.hints[shard].Leader, s.hints[shard].Term
}
func (s *script) Watch(uint32) <-chan struct{} { return nil }

func (s *script) Learn(shard uint32, node string, term uint64) {
	s.hintsMu.Lock()
	defer s.hintsMu.Unlock()
	if h := s.hints[shard]; term > h.Term || term == h.Term && node != "" {
		s.hints[shard] = call.NotLeader{Leader: node, Term: term}
	}
}

func (s *script) Submit(node string, calls ...*call.Call) {
	if calls[0].Term == 0 && calls[0].Kind != call.ReadStale {
		s.calls["ask-"+node] = calls[0]
		fmt.Fprintf(&s.out, "ask %s who leads shard %d\n", node, calls[0].Shard)
		return
	}
	fmt.Fprintf(&s.out, "send to %s@%d, shard %d:", node, calls[0].Term, calls[0].Shard)
	for _, c := range calls {
		var names []string
		for _, argv := range c.Cmds {
			names = append(names, string(argv[0]))
		}
		switch {
		case c.RequestID == nil:
		case c.Kind == call.Write:
			s.requests[*c.RequestID] = names[0]
		default:
			names[0] = "ask-" + s.requests[*c.RequestID]
		}
		s.calls[names[0]] = c
		fmt.Fprintf(&s.out, " %s", strings.Join(names, "+"))
		switch {
		case c.Kind == call.ReadStale:
			s.out.WriteString("(stale)")
		case c.BlockMS > 0:
			fmt.Fprintf(&s.out, "(blocks %d ms)", c.BlockMS)
		}
		if before, ok := s.lanes[names[0]]; ok && before != c.Lane && c.Kind == call.Write {
			s.out.WriteString("(new lane)")
		}
		s.lanes[names[0]] = c.Lane
	}
	s.out.WriteString("\n")
}

func (s *script) probe(_ context.Context, node string, shard uint32) (call.Probe, error) {
	leader, term := s.Get(shard)
	if node == s.d.cfg.Self {
		return call.Probe{Hosted: true, Leader: leader, Term: term, Applied: s.applied.Load(), LastIndex: s.applied.Load()}, nil
	}
	if s.advanced.Load() > 0 {
		applied := s.advanced.Add(1)
		return call.Probe{Hosted: true, Leader: leader, Term: term, Applied: applied, LastIndex: applied + 1, Working: s.working.Load()}, nil
	}
	return call.Probe{Hosted: true, Leader: leader, Term: term, LastIndex: s.last.Load(), Working: s.working.Load()}, nil
}

func (s *script) Cancel(node string, c *call.Call) {
	fmt.Fprintf(&s.out, "cancel %s at %s\n", c.Cmds[0][0], node)
}

// owner is the Owner of one job of a script.
type owner struct {
	s    *script
	name string
}

func (o owner) Paused() bool { return o.s.paused }

func (o owner) Complete(res call.Result) {
	fmt.Fprintf(&o.s.out, "%s ends: ", o.name)
	switch j := o.s.jobs[o.name]; {
	case res.Err == nil:
		fmt.Fprintf(&o.s.out, "%s\n", res.Reply)
	case j.blocks() && j.MayHaveRun():
		fmt.Fprintf(&o.s.out, "%v; it may have run\n", res.Err)
	default:
		fmt.Fprintf(&o.s.out, "%v\n", res.Err)
	}
}

func (s *script) job(name string, shard uint32) *Job {
	if s.jobs[name] == nil {
		s.jobs[name] = &Job{Owner: owner{s, name}, Shard: shard, Kind: kinds[name[0]], Stale: name[0] == 's', Cmds: [][][]byte{{[]byte(name)}}}
	}
	return s.jobs[name]
}

func (s *script) run(t *testing.T, d *datadriven.TestData) string {
	s.out.Reset()
	shard, blockMS, limits := 1, 0, Limits{Deadline: Forever, BlockUntil: Forever}
	d.MaybeScanArgs(t, "shard", &shard)
	if d.MaybeScanArgs(t, "block", &blockMS) {
		limits.BlockUntil = s.nowNS.Load() + int64(blockMS)*1e6
		limits.Deadline = limits.BlockUntil + 1e9
	}
	args := slices.DeleteFunc(slices.Clone(d.CmdArgs), func(a datadriven.CmdArg) bool { return a.Key == "shard" || a.Key == "block" })
	flush := false
	switch d.Cmd {
	case "leader":
		s.Learn(uint32(shard), args[0].Key, number(t, args[0].Vals[0]))
	case "forget":
		delete(s.hints, uint32(shard))
	case "tick":
		s.nowNS.Add(int64(number(t, args[0].Key)) * 1e6)
		time.Sleep(time.Duration(number(t, args[0].Key)) * time.Millisecond)
		synctest.Wait() // for a probe that is due just now
	case "replica":
		if s.d.cfg.Probe == nil { // a checker may be reading it later on
			s.d.cfg.Probe = s.probe
		}
		s.applied.Store(number(t, args[0].Key))
		s.last.Store(number(t, args[1].Key))
	case "working":
		if s.d.cfg.Probe == nil {
			s.d.cfg.Probe = s.probe
		}
		s.working.Store(args[0].Key == "yes")
	case "advancing":
		s.advanced.Store(1)
	case "due":
		s.mu.Lock()
		now := s.nowNS.Load()
		fmt.Fprintf(&s.out, "in %v\n", time.Duration(s.jobs[args[0].Key].Postponed(now, time.Second)-now))
		s.mu.Unlock()
	case "stalled":
		s.mu.Lock()
		fmt.Fprintf(&s.out, "for %v\n", time.Duration(s.nowNS.Load()-s.jobs[args[0].Key].StalledSince()))
		s.mu.Unlock()
	case "readonly":
		s.mu.Lock()
		s.p.ExpectStale(true)
		s.mu.Unlock()
	case "split":
		s.split = true
	case "close":
		s.d.Close()
	case "pause", "resume":
		s.mu.Lock()
		if s.paused = d.Cmd == "pause"; !s.paused {
			s.p.Resume()
		}
		s.mu.Unlock()
	case "answer":
		for _, a := range args {
			s.answer(t, a.Key, a.Vals)
		}
	default:
		for _, a := range args {
			s.give(t, d.Cmd, s.job(a.Key, uint32(shard)), limits)
		}
		flush = true
	}
	s.settle(flush)
	return s.out.String()
}

func (s *script) give(t *testing.T, cmd string, j *Job, limits Limits) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch cmd {
	case "add":
		s.p.Add(j, s.nowNS.Load())
	case "beside":
		s.p.AddBeside(j, s.nowNS.Load())
	case "ahead": // the writes before it are added, but not flushed
		if j.Kind == call.Write {
			s.p.Add(j, s.nowNS.Load())
		} else if !s.p.SendAhead(j, limits) {
			s.out.WriteString("it cannot go ahead\n")
		}
	case "start":
		s.p.Start(j, limits)
	case "cancel":
		s.p.Cancel(j)
	case "abandon":
		s.p.Abandon(j)
	default:
		t.Fatalf("unknown command %s", cmd)
	}
}

// settle steps the resolvers and flushes, until nothing more happens. Like a real caller, it flushes
// only after its own commands and when it was woken, so a lost wake-up shows as a call that is not sent.
func (s *script) settle(flush bool) {
	synctest.Wait()
	for again := true; again; again = s.woken.Load() {
		if woken := s.woken.Swap(false); flush || woken {
			flush = false
			s.mu.Lock()
			s.p.Flush()
			s.mu.Unlock()
		}
		for _, shard := range slices.Sorted(maps.Keys(s.d.resolvers)) {
			if r := s.d.resolvers[shard]; r.running {
				r.step()
			}
		}
		synctest.Wait()
	}
}

func (s *script) answer(t *testing.T, name string, result []string) {
	c := s.calls[name]
	if c == nil {
		t.Fatalf("no call of %s is in flight", name)
	}
	delete(s.calls, name)
	var res call.Result
	switch {
	case len(result) == 2:
		res.Err = &call.NotLeader{Leader: result[0], Term: number(t, result[1])}
	case verdicts[result[0]] != "":
		res.Reply = []byte(verdicts[result[0]])
	case result[0] == "first":
		res.Reply = fmt.Appendf(nil, "reply to %s", name)
	case result[0] == "ok":
		for _, argv := range c.Cmds {
			res.Reply = fmt.Appendf(res.Reply, "reply to %s", argv[0])
			res.Ends = append(res.Ends, len(res.Reply))
		}
	default:
		if res.Err = failures[result[0]]; res.Err == nil {
			t.Fatalf("unknown result %s", result[0])
		}
	}
	c.Done(res)
}

func number(t *testing.T, word string) uint64 {
	n, err := strconv.ParseUint(word, 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return n
}
