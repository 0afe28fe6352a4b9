package workload

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"millrace/resp"
	"millrace/test/chaos/client"
	"millrace/test/chaos/replay"
)

// The pause between two operations of a recorded client, and its BLOCK time.
const (
	recordedPace  = 15 * time.Millisecond
	recordedBlock = 150 * time.Millisecond
)

// Recorded is the history of some streams, one in each shard, from before their creation.
type Recorded struct {
	History *replay.History
	Streams []RecordedStream // in the order of Env.Slots
	backups *backups         // nil: none is taken
	keyed   *keyedLoad       // nil: the era has none
}

// RecordedStream is one stream of a Recorded. A second stream in the same shard gets two
// marks, entries that show where in the shard's log the history begins and ends.
type RecordedStream struct {
	Shard      uint32
	Name       string
	keys       []string              // Name and its companions
	marks      string                // name of the stream of marks
	Begin, End string                // words of the marks: the log contains each exactly once
	ClockMS    int64                 // the shard's clock at Begin
	Setup      [][]string            // commands of the harness itself: marks and replay.Setup
	Finals     map[string]resp.Value // XINFO STREAM FULL of each replica in the end, by node
	backups    []replay.Backup       // see backups.restore
}

// Keep reports whether a command may concern the stream, its companions or its marks.
func (r *RecordedStream) Keep(words []string) bool {
	if strings.HasPrefix(words[0], "_TIER") { // uploads change no reply
		return false
	}
	return slices.ContainsFunc(words, func(w string) bool { return w == r.marks || w == "_DUE" || slices.Contains(r.keys, w) })
}

// record marks the begin of the histories and creates their streams.
func (e *Era) record(ctx context.Context) error {
	e.recorded = &Recorded{History: &replay.History{}, keyed: e.keyed}
	s := e.env.session(5, e.number)
	defer s.drop()
	for i, sh := range e.env.Slots {
		st := RecordedStream{
			Shard: sh.Shard, Name: e.env.name(fmt.Sprintf("replay-%d-%d", e.number, i), sh),
			marks: e.env.name(fmt.Sprintf("marks-%d-%d", e.number, i), sh), Finals: map[string]resp.Value{},
		}
		st.keys = append(replay.Companions(st.Name), st.Name)
		var err error
		if st.Begin, st.ClockMS, err = e.mark(ctx, s, &st, "begin"); err != nil {
			return err
		}
		setup := replay.Setup(st.Name)
		if e.env.Tier != "" {
			setup = append(setup, replay.SetupTiered(st.Name)...)
		}
		for _, words := range setup {
			st.Setup = append(st.Setup, words)
			if err := e.insistOn(ctx, s, words); err != nil {
				return err
			}
		}
		e.recorded.Streams = append(e.recorded.Streams, st)
	}
	if e.load.Repository == "" {
		return nil
	}
	var err error
	e.recorded.backups, err = newBackups(ctx, e.env, e.load.Repository)
	return err
}

// insistOn repeats a command until a node replies, even with an error.
func (e *Era) insistOn(ctx context.Context, s *session, words []string) error {
	for {
		c := s.get(ctx)
		if c == nil {
			return fmt.Errorf("%w: no node answered %v", ErrNotQuiet, words)
		}
		if _, o, _ := s.do(c, words...); o == client.Replied {
			return nil
		}
		s.fail(ctx)
	}
}

// mark adds an entry to the marks of a stream. It returns the word of the mark, and the
// shard's clock in ms. Each attempt has a word of its own, such as "begin-0" and "begin-1",
// so that the returned one is in the log exactly once.
func (e *Era) mark(ctx context.Context, s *session, st *RecordedStream, kind string) (string, int64, error) {
	for n := 0; ; n++ {
		c := s.get(ctx)
		if c == nil {
			return "", 0, fmt.Errorf("%w: no node acknowledged an XADD to %s", ErrNotQuiet, st.marks)
		}
		word := kind + "-" + strconv.Itoa(n)
		words := []string{"XADD", st.marks, "*", "mark", word}
		st.Setup = append(st.Setup, words)
		r, o, _ := s.do(c, words...)
		if o == client.Replied && !r.isError() {
			return word, int64(r.id().MS), nil
		}
		s.fail(ctx)
	}
}

// play is a client that does random operations of a replay.Player on the recorded streams.
func (e *Era) play(ctx context.Context, id uint64) {
	s := e.env.session(id, int(id))
	defer s.drop()
	p := &replay.Player{History: e.recorded.History, Rand: s.rng, Block: recordedBlock, Tiered: e.env.Tier != ""}
	for _, st := range e.recorded.Streams {
		p.Streams = append(p.Streams, st.Name)
	}
	for {
		c := s.get(ctx)
		if c == nil {
			return
		}
		op := p.Next()
		op.Invoked = e.env.Book.Now()
		s.perform(c, &op)
		op.Returned = e.env.Book.Now()
		p.Ended(op)
		if op.Outcome != client.Replied {
			s.fail(ctx)
		}
		sleep(ctx, recordedPace)
	}
}

// perform sends an operation and fills in its outcome and reply.
func (s *session) perform(c *client.Conn, op *replay.Op) {
	if op.Blocks {
		c.SetTimeout(recordedBlock + hangSlack + time.Second)
		defer c.SetTimeout(replyTimeout)
	}
	if len(op.Commands) == 1 {
		r, o, _ := s.do(c, op.Commands[0]...)
		op.Reply, op.Outcome = r.v, o
		return
	}
	sent := append(append([][]string{{"MULTI"}}, op.Commands...), []string{"EXEC"})
	_ = c.Send(sent...) // Receive returns the error
	at := time.Now()
	for range sent {
		op.Reply, op.Outcome, _ = c.Receive()
	}
	r := reply{op.Reply}
	lostCondition := r.refusedAs("WRONGLAST") || r.refusedAs("FENCED") // the log has such a transaction, and must explain its reply
	if op.Outcome == client.Replied && r.isError() && !lostCondition {
		op.Outcome = client.Refused // EXECABORT, because a command was refused
	}
	s.count(op.Outcome, time.Since(at), 0)
}

// EndRecorded marks the end of the histories, and reads their streams from every replica.
// All clients have stopped. It returns nil when no history is recorded.
func (e *Era) EndRecorded(hosts func(shard uint32) []int) (*Recorded, error) {
	if e.recorded == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*replicaPatience)
	defer cancel()
	if b := e.recorded.backups; b != nil {
		if err := b.takeLast(ctx); err != nil {
			return nil, err
		}
	}
	s := e.env.session(6, 0)
	defer s.drop()
	for i := range e.recorded.Streams {
		st := &e.recorded.Streams[i]
		if err := e.end(ctx, s, st, hosts(st.Shard)); err != nil {
			return nil, err
		}
	}
	return e.recorded, nil
}

// end marks the end of a history, and reads its stream from the replicas on nodes. The stream goes on changing by itself for some
// seconds, so end tries again until it was the same before and after.
func (e *Era) end(ctx context.Context, s *session, st *RecordedStream, nodes []int) error {
	for try := 0; ; try++ {
		before, err := e.ask(ctx, s, st.full()...)
		if err != nil {
			return err
		}
		if st.End, _, err = e.mark(ctx, s, st, fmt.Sprint("end", try)); err != nil {
			return err
		}
		for _, node := range nodes {
			if err := e.final(ctx, s, st, node); err != nil {
				return err
			}
		}
		if after, err := e.ask(ctx, s, st.full()...); err != nil || after.v.String() == before.v.String() {
			return err
		}
	}
}

// full returns the command that shows all of the stream.
func (r *RecordedStream) full() []string {
	return []string{"XINFO", "STREAM", r.Name, "FULL", "COUNT", "0"}
}

// final reads a stream from one node's own replica, as soon as that is level with the
// leader's, at the latest after levelPatience.
func (e *Era) final(ctx context.Context, s *session, st *RecordedStream, node int) error {
	own := e.env.session(6, node)
	own.only, own.opt.ReadOnly = true, true
	defer own.drop()
	for end := time.Now().Add(levelPatience); ; sleep(ctx, 20*time.Millisecond) {
		want, err := e.ask(ctx, s, st.full()...)
		if err != nil {
			return err
		}
		got, err := e.ask(ctx, own, st.full()...)
		if err != nil {
			return err
		}
		st.Finals[fmt.Sprintf("node %d", node+1)] = got.v
		if got.v.String() == want.v.String() || time.Now().After(end) {
			return nil
		}
	}
}

// Logs reads a shard's log from each node that has a replica of it. keep selects commands.
type Logs func(shard uint32, keep func(words []string) bool) ([]replay.Log, error)

// Compare compares the histories and the backups with the shards' logs, and calls add for each problem.
// The nodes have stopped.
func (r *Recorded) Compare(logs Logs, add func(format string, args ...any)) (replay.Counts, error) {
	var sum replay.Counts
	if r.backups != nil {
		if err := r.backups.restore(r); err != nil {
			add("a complete backup cannot be restored: %v", err)
		}
	}
	for i := range r.Streams {
		st := &r.Streams[i]
		read, err := logs(st.Shard, st.Keep)
		if err != nil {
			return sum, err
		}
		told := func(format string, args ...any) { add("shard %d: %s", st.Shard, fmt.Sprintf(format, args...)) }
		merged := replay.Merge(read, len(read), st.Begin, st.End, told)
		if merged == nil {
			continue
		}
		sum.Add(replay.Check(&replay.Shard{
			Log: merged, ClockMS: st.ClockMS, Ops: r.History.Of([]string{st.Name}), Setup: st.Setup,
			Finals: map[string]map[string]resp.Value{st.Name: st.Finals}, Backups: st.backups,
		}, told))
	}
	return sum, nil
}
