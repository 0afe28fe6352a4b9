package owner

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"millrace/internal/base/tick"
	"millrace/node/tier"
)

const (
	// The time between two renewals is a quarter of the grace, within these bounds.
	minRenewal = time.Second
	maxRenewal = time.Minute
	// maxRetry bounds the time between two attempts of a node that does not have the claim, or has failed to renew it.
	maxRetry = 5 * time.Second
	// pollInterval is the time between two looks at the cluster's grace.
	pollInterval = 200 * time.Millisecond
	// stepTimeout limits one attempt.
	stepTimeout = 30 * time.Second
	// maxClaims bounds the claims in a bucket that refuses deletions. At the bound, only a start renews the claim.
	maxClaims = 64
)

// ErrNotOwner is wrapped by the error of Check on a node that is Waiting or Displaced.
var ErrNotOwner = errors.New("this cluster does not have the claim on the bucket")

// Cluster holds the facts of the cluster map that a claimant needs.
type Cluster struct {
	ID     string // empty until the node has found the cluster's marker in its bucket
	Grace  time.Duration
	Claims bool // the feature level has claims. Without, the cluster deletes unless it finds a rival
}

// Config is the environment of a claimant.
type Config struct {
	Bucket  *tier.Bucket
	Cluster func() Cluster
	// Recorded returns the names of the last two claims that the meta group has recorded. It is linearizable.
	Recorded func(ctx context.Context) (latest, previous string, err error)
	// Record records next if the latest name is still after, and otherwise does nothing.
	Record func(ctx context.Context, after, next string) error
	// Vouched reports whether another node of the cluster says that it is Entitled.
	Vouched func(ctx context.Context) bool
	// Distance is that of this start. Settle saves the present place for the next one.
	Distance Distance
	Settle   func() error
	Logger   *slog.Logger
}

// State describes a claimant. It is zero, and so Waiting, at first.
type State struct {
	Standing Standing
	Entitled bool          // this process has had the claim
	Left     time.Duration // of the wait
	RivalAt  time.Time     // when the rival last renewed its claim, by the bucket's clock
}

// Claimant is one node's part in the claim of its cluster. It is safe for concurrent use.
type Claimant struct {
	cfg   Config
	state atomic.Pointer[State]

	busy     chan struct{} // holds a value during a step, and guards the fields below
	settled  bool          // this process has begun to take the claim
	lookedAt time.Time
	watched  time.Duration
}

// New returns a claimant that renews nothing before Run.
func New(cfg Config) *Claimant {
	c := &Claimant{cfg: cfg, busy: make(chan struct{}, 1)}
	c.state.Store(new(State))
	return c
}

// State returns the result of the last step.
func (c *Claimant) State() State { return *c.state.Load() }

// Run renews the claim, or waits for it, until ctx ends. A node renews only a claim that has not changed for one interval, so
// one node of the cluster does so until it fails.
func (c *Claimant) Run(ctx context.Context) error {
	var last view
	var lastAt time.Time
	for failed := false; tick.Sleep(ctx, tick.Until(pollInterval)); {
		cluster := c.cfg.Cluster()
		interval := min(max(cluster.Grace/4, minRenewal), maxRenewal)
		if failed || c.State().Standing != Owner {
			interval = min(interval, maxRetry)
		}
		if cluster.ID == "" || time.Since(lastAt) < interval {
			continue
		}
		v, err := c.step(ctx, last.latest, false)
		if failed, lastAt = err != nil, time.Now(); failed {
			c.cfg.Logger.Debug("the claim on the bucket will be tried again", "error", err)
			continue
		}
		if last = v; c.State().Standing == Owner {
			c.prune(ctx, v)
		}
	}
	return nil
}

// Check reads the claims now, and returns nil if this node may delete objects.
func (c *Claimant) Check(ctx context.Context) error { return c.own(ctx, false) }

// Seize takes the claim whoever has it, because a person has said that no other copy of the cluster needs the bucket.
func (c *Claimant) Seize(ctx context.Context) error { return c.own(ctx, true) }

// FreshFor returns for how long the claim of another cluster still shows that it may be running. The result is zero or less if the
// claim is old or missing.
func (c *Claimant) FreshFor(ctx context.Context, other string) (time.Duration, error) {
	theirs, err := c.renewedAt(ctx, other)
	if err != nil || theirs.IsZero() {
		return 0, err
	}
	ours, err := c.renewedAt(ctx, c.cfg.Cluster().ID)
	if err != nil {
		return 0, err
	}
	now := time.Now()
	if !ours.IsZero() && ours.Before(now) {
		now = ours // the bucket's clock may be behind this node's
	}
	return rebootWait - now.Sub(theirs), nil
}

// renewedAt returns the time of a cluster's newest claim by the bucket's clock, or zero if it has none.
func (c *Claimant) renewedAt(ctx context.Context, cluster string) (newest time.Time, err error) {
	claims, err := c.cfg.Bucket.Claims(ctx, cluster)
	if err != nil {
		return newest, fmt.Errorf("list the claims: %w", err)
	}
	for _, at := range claims {
		if at.After(newest) {
			newest = at
		}
	}
	return newest, nil
}

func (c *Claimant) own(ctx context.Context, seize bool) error {
	if _, err := c.step(ctx, tier.Claim{}, seize); err != nil {
		return err
	}
	if c.State().Standing != Owner {
		return ErrNotOwner
	}
	return nil
}

// step reads the claims and judges this node. An owner renews the claim if it has never had it, or if due is still the latest one.
func (c *Claimant) step(ctx context.Context, due tier.Claim, seize bool) (view, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	select {
	case c.busy <- struct{}{}:
		defer func() { <-c.busy }()
	case <-ctx.Done():
		return view{}, fmt.Errorf("read the claims: %w", ctx.Err())
	}
	cluster := c.cfg.Cluster()
	v, err := c.look(ctx, cluster)
	if err != nil {
		return v, err
	}
	s := c.judge(ctx, v)
	mayRenew := cluster.Claims && s.Standing == Owner
	lacksClaim := !s.Entitled || len(v.claims) == 0
	isDue := v.latest == due && len(v.claims) < maxClaims
	if seize || mayRenew && (lacksClaim || isDue) {
		if err := c.renew(ctx, cluster, v); err != nil {
			return v, err
		}
		// Of two copies that write at once, at least the later one finds both claims.
		if v, err = c.look(ctx, cluster); err != nil {
			return v, err
		}
		rivalAt, rival := v.rival()
		standing, _ := Judge(Facts{Rival: rival, Entitled: true})
		s = State{Standing: standing, Entitled: true, RivalAt: rivalAt}
	}
	c.publish(s)
	return v, nil
}

// judge collects the facts for Judge.
func (c *Claimant) judge(ctx context.Context, v view) State {
	s := State{Entitled: c.State().Entitled}
	var rival bool
	s.RivalAt, rival = v.rival()
	if rival {
		c.watched = 0
	} else if !c.lookedAt.IsZero() {
		c.watched += min(time.Since(c.lookedAt), maxRenewal) // during an outage of the bucket, the original cannot renew either
	}
	c.lookedAt = time.Now()
	entitled := s.Entitled || c.settled // an attempt that failed halfway must not make the cluster wait for its own claim
	f := Facts{Rival: rival, Unclaimed: len(v.claims) == 0 && v.latest.Number == 0, Entitled: entitled, Distance: c.cfg.Distance, Watched: c.watched}
	if standing, _ := Judge(f); standing == Waiting {
		f.Entitled = c.cfg.Vouched(ctx)
	}
	s.Standing, s.Left = Judge(f)
	return s
}

// publish makes s the state, and logs a change of the standing.
func (c *Claimant) publish(s State) {
	before := c.State()
	first := before == State{}
	if first && s.Standing == Waiting && c.watched < maxRetry {
		return // nodes that start together wait a moment for the fastest one, which is no news
	}
	c.state.Store(&s)
	switch {
	case s.Standing == before.Standing && !first:
	case s.Standing == Displaced:
		c.cfg.Logger.Warn("another copy of this cluster has claimed the bucket, so this node deletes nothing there", "renewed", s.RivalAt)
	case s.Standing == Waiting:
		c.cfg.Logger.Info("this node may be a copy, so it deletes nothing in the bucket for now", "wait", s.Left)
	case !first:
		c.cfg.Logger.Info("this cluster has the claim on the bucket")
	}
}

// renew records a claim above all in v, and writes it. If the latest recorded one would be the highest but is not written yet, renew
// writes that one instead. So the highest claim that the cluster has written is always one of the two that the meta group remembers.
func (c *Claimant) renew(ctx context.Context, cluster Cluster, v view) error {
	if !c.settled { // first, so that a crash does not make the next start wait
		if err := c.cfg.Settle(); err != nil {
			return err
		}
		c.settled = true
	}
	if v.latest.Number <= v.highest() {
		next := tier.Claim{Cluster: cluster.ID, Number: v.highest() + 1, Token: rand.Text()}
		if _, rival := v.rival(); rival {
			next.Number++ // it may be renewing its claim just now
		}
		if err := c.cfg.Record(ctx, v.after, next.String()); err != nil {
			return fmt.Errorf("record the claim: %w", err)
		}
		if err := c.readRecorded(ctx, cluster, &v); err != nil { // another node may have been faster
			return err
		}
	}
	if err := c.cfg.Bucket.PutClaim(ctx, v.latest); err != nil {
		return fmt.Errorf("write the claim: %w", err)
	}
	return nil
}

// prune deletes the claims below the last two numbers. It keeps two, so that a list during a renewal finds at least one.
func (c *Claimant) prune(ctx context.Context, v view) {
	ctx, cancel := context.WithTimeout(ctx, maxRetry)
	defer cancel()
	highest := v.highest()
	for claim := range v.claims {
		if claim.Number+1 < highest && c.cfg.Bucket.DeleteClaim(ctx, claim) != nil {
			return // the next step tries again, and the keeper reports a bucket that refuses deletions
		}
	}
}

// view holds the claims of a cluster: those in the bucket, and those that the meta group has recorded.
type view struct {
	claims           map[tier.Claim]time.Time
	latest, previous tier.Claim // zero if they are of the cluster from which this one was recovered
	after            string     // the latest recorded name, of any cluster
}

func (v view) highest() (number uint64) {
	for claim := range v.claims {
		number = max(number, claim.Number)
	}
	return number
}

// rival returns the time of a claim that has the highest number and was not recorded. If two copies draw the same number, both find one.
func (v view) rival() (at time.Time, found bool) {
	highest := v.highest()
	for claim, at := range v.claims {
		if claim.Number == highest && claim != v.latest && claim != v.previous {
			return at, true
		}
	}
	return time.Time{}, false
}

// look returns a view. It believes in a rival only at the second read, because other nodes may renew twice during a slow one.
func (c *Claimant) look(ctx context.Context, cluster Cluster) (v view, err error) {
	for range 2 {
		// The bucket comes first, because a claim is recorded before it is written.
		if v.claims, err = c.cfg.Bucket.Claims(ctx, cluster.ID); err != nil {
			return v, fmt.Errorf("list the claims: %w", err)
		}
		if !cluster.Claims && len(v.claims) == 0 {
			return v, nil // the leader of the meta group may be of release 1.2
		}
		if err := c.readRecorded(ctx, cluster, &v); err != nil {
			return v, err
		}
		if _, rival := v.rival(); !rival {
			break
		}
	}
	return v, nil
}

func (c *Claimant) readRecorded(ctx context.Context, cluster Cluster, v *view) error {
	latest, previous, err := c.cfg.Recorded(ctx)
	if err != nil {
		return fmt.Errorf("read the recorded claims: %w", err)
	}
	v.after, v.latest, v.previous = latest, tier.ParseClaim(latest), tier.ParseClaim(previous)
	if v.latest.Cluster != cluster.ID {
		v.latest, v.previous = tier.Claim{}, tier.Claim{}
	}
	return nil
}
