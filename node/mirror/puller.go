package mirror

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"millrace/admin"
	"millrace/internal/base/level"
	"millrace/internal/base/tick"
	"millrace/internal/format/op"
	"millrace/resp"
	"millrace/stream/protocol"
)

const (
	// workers is the number of streams that a node copies at once for a mirror.
	workers = 16
	// roundPause is the least time between two rounds that find all copied.
	roundPause = 200 * time.Millisecond
	// hurriedPause is the time between two rounds while entries are missing.
	hurriedPause = 10 * time.Millisecond
	// restRatio lengthens roundPause by so many times the time that the reading of heads took.
	restRatio = 4
	// noteAfter is the lag from which the shard stores since when it is behind.
	noteAfter = 5 * time.Second
	// stallAfter is the lag from which a mirror with a problem counts as stalled.
	stallAfter = 30 * time.Second
)

// Target is the cluster of this node.
type Target struct {
	// Parts returns the mirrors of the shards that this node leads.
	Parts func(ctx context.Context) []Part
	// Feed also runs CUTS. It runs CUTS and COUNTS at any level.
	Feed Feed
	// Level returns the active feature level.
	Level func() uint8
	// CopyLag returns the greatest Progress.CopyLag of all shards, and whether each of them has one.
	CopyLag func(ctx context.Context, mirror string) (time.Duration, bool)
	// Note runs a command in a shard.
	Note func(ctx context.Context, shard uint32, words ...string) error
	// Write runs commands as one call in the shard of a key.
	Write func(ctx context.Context, key string, commands [][]string) ([]resp.Value, error)
	// Finish drives the intent in a reply of Write to its end, and returns any other reply as it is.
	Finish func(ctx context.Context, reply resp.Value) (resp.Value, error)
	// Dial connects to an address of a source, and logs in. The connection ends with ctx.
	Dial func(ctx context.Context, address string) (*admin.Conn, error)
}

// Part is a mirror in one shard.
type Part struct {
	protocol.Mirror
	Shard       uint32
	First, Last uint16 // slots
}

// Progress says how far a Part is.
type Progress struct {
	Part
	// Lag is the time since the streams here were equal to those of the source. If Synced is false, it is the time since this
	// node has the part, or since Mirror.BehindMS.
	Lag    time.Duration
	Synced bool
	// CopyLag is the time since the start of the last round that copied all entries, whatever it had yet to delete. Zero: not known.
	CopyLag    time.Duration
	LagEntries uint64 // that the last round found missing
	Problem    string // of the last round
	Omitted    string // a stream that belongs to those of the mirror, and that no mirror copies
	Partial    bool   // only entries, fences and the positions of groups are copied; see state.go

	since, copied time.Time
	noted         int64 // Mirror.BehindMS, which is zero in Part
}

// Stalled reports whether the part should copy, and has not been able to catch up for a while.
func (p Progress) Stalled() bool {
	return p.State == protocol.MirrorFollowing && p.Problem != "" && p.Lag >= stallAfter
}

// Puller runs the mirrors of a node. Its methods are safe for concurrent use.
type Puller struct {
	Target
	log   *slog.Logger
	mu    sync.Mutex
	parts map[Part]Progress // guarded by mu
}

// Progress returns that of each part that follows or is paused.
func (p *Puller) Progress() (all []Progress) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, pr := range p.parts {
		pr.Lag = time.Since(pr.since)
		if !pr.copied.IsZero() {
			pr.CopyLag = max(time.Since(pr.copied), 1)
		}
		all = append(all, pr)
	}
	return all
}

// Run keeps a goroutine for each mirror that follows, until ctx ends.
func (p *Puller) Run(ctx context.Context, log *slog.Logger) error {
	p.log = log
	var wg sync.WaitGroup
	defer wg.Wait()
	running, counts := make(map[protocol.Mirror]context.CancelFunc), make(map[string]*sourceCounts)
	for tick.Sleep(ctx, tick.Until(time.Second)) {
		wanted := p.take(p.Parts(ctx))
		for m, stop := range running {
			if !wanted[m] {
				stop()
				delete(running, m)
			}
		}
		for m := range wanted {
			if running[m] == nil {
				var ofMirror context.Context
				ofMirror, running[m] = context.WithCancel(ctx)
				seen := countsOf(counts, m.Name)
				wg.Go(func() { p.follow(ofMirror, m, seen) })
			}
		}
		p.noteLags(ctx)
	}
	return nil
}

// countsOf returns the counts of a mirror, and adds them to all if they are new. Dropped mirrors stay in all until it is full.
func countsOf(all map[string]*sourceCounts, name string) *sourceCounts {
	if all[name] == nil {
		if len(all) == 2*protocol.MaxMirrors {
			clear(all)
		}
		all[name] = new(sourceCounts)
	}
	return all[name]
}

// whole returns the mirror without its epoch, which differs between shards.
func (p Part) whole() protocol.Mirror {
	p.Epoch = 0
	return p.Mirror
}

// take replaces the parts, and returns the mirrors that follow.
func (p *Puller) take(parts []Part) map[protocol.Mirror]bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	next, following := make(map[Part]Progress), make(map[protocol.Mirror]bool)
	for _, part := range parts {
		noted := part.BehindMS
		part.BehindMS = 0
		pr, known := p.parts[part]
		if !known {
			pr = p.firstProgress(part, noted)
		}
		pr.noted = noted
		if part.Holds() {
			next[part] = pr
		}
		if part.State == protocol.MirrorFollowing {
			following[part.whole()] = true
		}
	}
	p.parts = next
	return following
}

// firstProgress returns the progress of a part that is new to this node, or has another state. The caller holds p.mu.
func (p *Puller) firstProgress(part Part, behindMS int64) Progress {
	pr := Progress{Part: part, since: time.Now()}
	if behindMS == 0 {
		return pr
	}
	pr.since = pr.since.Add(-max(time.Since(time.UnixMilli(behindMS)), 0))
	for old := range p.parts {
		if old.Name == part.Name && old.Shard == part.Shard {
			return pr
		}
	}
	if part.State == protocol.MirrorFollowing {
		pr.Problem = unanswered
	}
	return pr
}

// unanswered is the problem of a part that was behind under its last leader, until the first round ends.
const unanswered = "the source has not answered the new leader yet"

// follow runs one round after another for each part of m, until ctx ends.
func (p *Puller) follow(ctx context.Context, m protocol.Mirror, counts *sourceCounts) {
	source := newSource(ctx, m, p.Dial)
	var memories map[Part]*memory
	for pause := time.Duration(0); tick.Sleep(ctx, pause); {
		pause = roundPause
		hurry, all, kept := false, p.Progress(), make(map[Part]*memory)
		for _, pr := range all {
			if pr.whole() != m {
				continue
			}
			kept[pr.Part] = cmp.Or(memories[pr.Part], new(memory))
			r := &round{Target: &p.Target, source: source.feed, part: pr.Part, memory: kept[pr.Part], covered: coveredBy(all, m.Cluster), counts: counts}
			r.run(ctx)
			if ctx.Err() != nil {
				return
			}
			p.note(pr.Part, r)
			pause += restRatio * r.reading
			hurry = hurry || r.behind || r.changed
		}
		if memories = kept; hurry {
			pause = hurriedPause
		}
	}
}

// coveredBy returns a function that reports whether some mirror copies a name from a cluster.
func coveredBy(all []Progress, cluster string) func([]byte) bool {
	return func(name []byte) bool {
		return slices.ContainsFunc(all, func(pr Progress) bool { return pr.Cluster == cluster && pr.Covers(name) })
	}
}

// note stores the result of a round. It logs a problem only when it begins.
func (p *Puller) note(part Part, r *round) {
	p.mu.Lock()
	defer p.mu.Unlock()
	pr, ok := p.parts[part]
	if !ok {
		return
	}
	hadProblem := pr.Problem != "" && pr.Problem != unanswered
	pr.Problem, pr.LagEntries, pr.Omitted, pr.copied = "", r.missing, r.omitted, r.copied
	pr.Partial = r.partial || pr.Partial && r.err != nil // a source that is lost says nothing
	if err := cmp.Or(r.err, r.groupsErr); err != nil {
		pr.Problem = fmt.Sprintf("%.300s", err)
		if !hadProblem {
			p.log.Warn("a mirror cannot copy, and tries again", "mirror", pr.Name, "shard", pr.Shard, "error", pr.Problem)
		}
	}
	if !r.equal.IsZero() {
		pr.Synced, pr.since = true, r.equal
	}
	p.parts[part] = pr
}

// noteLags stores in the shards since when they are behind, and clears that when they have caught up. A failure is repeated
// at the next call.
func (p *Puller) noteLags(ctx context.Context) {
	if p.Level() < level.MirrorTagsAndLag {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	for _, pr := range p.Progress() {
		ms := int64(0)
		if pr.Lag >= noteAfter {
			ms = pr.since.UnixMilli()
		}
		if max(ms-pr.noted, pr.noted-ms) >= noteAfter.Milliseconds() {
			_ = p.Note(ctx, pr.Shard, op.MirrorBehind(pr.Name, ms).Strings()...)
		}
	}
}
