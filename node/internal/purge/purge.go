// Package purge drops the data that clients have deleted from the state of a shard, and from the bucket. It is the first half of a
// vacuum: afterwards only logs, caches and obsolete records in the nodes' files have that data.
//
// A purge adds no rule of its own. It hurries the background work of the shard, and waits where hurrying would be unsafe. It keeps
// no state, and reaches the shard by ordinary calls. So any node may run it, also two at once, and again after an interruption.
// docs/design/erasure.md lists the places that it covers.
//
//	purge.go     the order of the steps, and the calls
//	keys.go      the remains of keys
//	backlogs.go  the wait for intents, receipts and leases
//	bucket.go    garbage in the bucket, and the loaded blocks
package purge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/base/tick"
	"millrace/internal/format/remains"
	"millrace/internal/protocol/call"
	"millrace/resp"
)

// ErrKept is wrapped by an error of [Shard] if the shard's state is clean, and only garbage in the bucket has deleted data.
var ErrKept = errors.New("segments with deleted entries stay in the bucket")

const (
	// pollInterval is the time between two looks at work that others do.
	pollInterval = 200 * time.Millisecond
	// stallTimeout is how long such work may make no progress. Receipts take 40 s, and a rewrite moves up to 64 MiB.
	stallTimeout = 2 * time.Minute
	// retryTimeout is how long a call is repeated, so that a purge outlasts a change of leader.
	retryTimeout = 20 * time.Second
	// maxPause bounds the pause after a step, which is otherwise as long as the step took.
	maxPause = 100 * time.Millisecond
)

// Env is what a purge needs of its node.
type Env struct {
	// Level returns the active feature level.
	Level func() uint8
	// Do runs a command on the leader of a shard. It returns an error reply both as the value and as an error.
	Do func(ctx context.Context, shard uint32, kind call.Kind, argv ...[]byte) (resp.Value, error)
	// NoSpace reports whether the disks of a shard are nearly full.
	NoSpace func(shard uint32) bool
	Bucket  Bucket
	// Clock is nil except in tests.
	Clock Clock
}

// Bucket is the node's part in tiered storage. Only a shard that has used the bucket needs it.
type Bucket interface {
	// CheckBucket returns nil if the bucket can be used.
	CheckBucket(ctx context.Context) error
	// CollectNow deletes the objects that have been garbage of a shard for grace, or says why some stay.
	// It waits for those that a node is still uploading.
	CollectNow(ctx context.Context, shard uint32, grace time.Duration) error
}

// Clock measures and passes time.
type Clock interface {
	Now() time.Time
	// Sleep returns false if ctx has ended.
	Sleep(ctx context.Context, d time.Duration) bool
}

type wallClock struct{}

func (wallClock) Now() time.Time                                  { return time.Now() }
func (wallClock) Sleep(ctx context.Context, d time.Duration) bool { return tick.Sleep(ctx, d) }

// AwaitIntents returns nil once the intents that a data shard has at the call are complete. An intent deletes data in other shards
// too, and leaves receipts there. So it must have returned for all shards before [Shard] is called for any.
func AwaitIntents(ctx context.Context, env Env, shard uint32) error {
	return run(ctx, env, shard, func(p *purge) error { return p.await(ctx, remains.Intents) })
}

// Shard returns nil once nothing that was deleted, trimmed, expired or overwritten before the call is in a live record of a data shard,
// or in one of its segments. Otherwise the error names the cause, and what to do about it. It follows [AwaitIntents].
// progress may be nil. It gets the number of keys that were looked at, and its last call has done == total.
func Shard(ctx context.Context, env Env, shard uint32, progress func(done, total int64)) error {
	if progress == nil {
		progress = func(_, _ int64) {}
	}
	return run(ctx, env, shard, func(p *purge) error { return p.all(ctx, progress) })
}

// run takes the status of a shard as the start of a purge, and then does the work.
func run(ctx context.Context, env Env, shard uint32, work func(*purge) error) (err error) {
	if env.Level() < level.Vacuum {
		return fmt.Errorf("deleted data can be forced out only from feature level %d on; run millrace cluster upgrade finalize", level.Vacuum)
	}
	env.Clock = cmp.Or[Clock](env.Clock, wallClock{})
	p := &purge{Env: env, shard: shard}
	if p.start, err = p.status(ctx); err == nil {
		err = work(p)
	}
	if err != nil {
		return fmt.Errorf("shard %d: %w", shard, err)
	}
	return nil
}

// purge is one call of AwaitIntents or Shard.
type purge struct {
	Env
	shard uint32
	start remains.Status
}

// all takes the steps in an order in which none leaves work for an earlier one.
func (p *purge) all(ctx context.Context, progress func(done, total int64)) error {
	total := int64(p.start.Keys) + 1
	progress(0, total)
	if err := p.keys(ctx, func(looked int64) { progress(min(looked, total-1), total) }); err != nil {
		return err
	}
	if err := p.tidy(ctx); err != nil {
		return err
	}
	if err := p.await(ctx, remains.Leases); err != nil {
		return err
	}
	if err := p.await(ctx, remains.Receipts); err != nil {
		return err
	}
	if p.start.Tiered {
		if err := p.bucket(ctx); err != nil {
			return err
		}
	}
	progress(total, total)
	return nil
}

// tidy drops the remains that belong to no key.
func (p *purge) tidy(ctx context.Context) error {
	for {
		if more, err := p.do(ctx, call.Write, remains.TidyCommand()); err != nil || more.Int == 0 {
			return err
		}
	}
}

func (p *purge) status(ctx context.Context) (remains.Status, error) {
	return ask[remains.Status](ctx, p, call.Read, remains.StatusCommand())
}

// ask is purge.do for a command that answers a message.
func ask[M remains.Message](ctx context.Context, p *purge, kind call.Kind, argv [][]byte) (m M, err error) {
	v, err := p.do(ctx, kind, argv)
	if err != nil {
		return m, err
	}
	return remains.Decode[M](v.Str)
}

// do runs a command, and then pauses, so that a purge takes at most about half of the shard's time. Every command of a purge may
// run twice, so it also repeats those that are in doubt.
func (p *purge) do(ctx context.Context, kind call.Kind, argv [][]byte) (resp.Value, error) {
	for first := p.Clock.Now(); ; {
		began := p.Clock.Now()
		v, err := p.Do(ctx, p.shard, kind, argv...)
		switch {
		case err == nil:
			return v, p.sleep(ctx, min(p.Clock.Now().Sub(began), maxPause))
		case errors.Is(err, call.ErrMoved):
			return v, fmt.Errorf("%w; repeat the vacuum", call.ErrMoved)
		case p.Clock.Now().Sub(first) >= retryTimeout:
			return v, fmt.Errorf("%w; repeat the vacuum when millrace status shows no problem", err)
		}
		if err := p.sleep(ctx, pollInterval); err != nil {
			return v, err
		}
	}
}

func (p *purge) sleep(ctx context.Context, d time.Duration) error {
	if !p.Clock.Sleep(ctx, d) {
		return ctx.Err()
	}
	return nil
}

// stall tells when the work of others has stood still for too long.
type stall struct{ since time.Time }

// lasts notes whether the work has moved since the last look, and reports whether it has not for stallTimeout.
func (s *stall) lasts(now time.Time, moved bool) bool {
	if moved || s.since.IsZero() {
		s.since = now
	}
	return now.Sub(s.since) >= stallTimeout
}
