package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"millrace/test/cluster"
)

// The client of the failover rows is the same for all systems.
const (
	failoverStream = "bench-failover"
	// attemptTimeout bounds one write, including a new connection if it needs one.
	attemptTimeout = 100 * time.Millisecond
	// retryPause follows a failed attempt, so that the client does not take a processor from the election.
	retryPause = time.Millisecond
	// failoverLimit bounds the wait for servers to be ready, and for writes to resume. After it the turn fails.
	failoverLimit = time.Minute
)

// failoverRow returns a row that measures how long writes stop after their leader has received sig.
// Each turn has new servers, so that a fault disturbs no other turn.
func failoverRow(key, fault string, sig syscall.Signal) row {
	turn := func(ctx context.Context, b *bench, like *system) (sample, error) {
		dir := filepath.Join(b.dir, "failover")
		defer func() { _ = os.RemoveAll(dir) }()
		s, err := b.startLike(ctx, like, dir, false)
		if s != nil {
			defer s.close()
		}
		if err != nil {
			return sample{}, err
		}
		gap, err := s.failOver(ctx, dir, sig)
		return sample{Value: ms(gap)}, err
	}
	return row{
		key: key, title: fmt.Sprintf("gap in writes after %s; here Redis always confirms with WAIT, and has Sentinel with down-after %v", fault, sentinelDownAfter),
		unit: " ms", less: true, slow: true, long: true, several: true,
		load: on(load{turn: turn}, millrace, redis3, nats),
	}
}

// failOver sends sig to the leader of a stream that a client writes to, and returns the gap in the writes.
func (s *system) failOver(ctx context.Context, dir string, sig syscall.Signal) (time.Duration, error) {
	if err := s.prepareFailover(ctx, dir); err != nil {
		return 0, err
	}
	for range 3 { // a new cluster may still move its leaders
		leader, err := s.failoverLeader(ctx)
		if err != nil {
			return 0, err
		}
		gap, err := s.gapWithout(ctx, leader, sig)
		if !errors.Is(err, errLeaderMoved) {
			return gap, err
		}
	}
	return 0, errLeaderMoved
}

var errLeaderMoved = errors.New("the leader has changed before the fault")

// prepareFailover waits until new servers could replace a leader. Further files go below dir.
func (s *system) prepareFailover(ctx context.Context, dir string) error {
	switch s.key {
	case redis3:
		s.confirmInMemory() // a single client gets its reply to WAITAOF only once a second, which would count as part of the gap
		return s.startSentinels(ctx, dir)
	case nats:
		_, err := s.js.home(ctx, failoverStream)
		return err
	}
	s.routed = true // also with -any-node, because the fault must hit the leader
	return within(ctx, failoverLimit, func() error { return s.leadersEven(ctx) })
}

// failoverLeader returns the index of the server that leads failoverStream, in s.addrs and s.pids.
func (s *system) failoverLeader(ctx context.Context) (leader int, err error) {
	err = within(ctx, failoverLimit, func() (err error) {
		var addr string
		switch s.key {
		case redis3:
			addr, err = s.primary(ctx)
		case nats:
			addr, err = s.js.leader(ctx, failoverStream)
		default:
			err = s.refresh(ctx)
			addr = s.leaders.Of(failoverStream)
		}
		leader = slices.Index(s.addrs, addr)
		if err == nil && leader < 0 {
			return fmt.Errorf("the leader is at %q, not at one of %q", addr, s.addrs)
		}
		return err
	})
	return leader, err
}

// gapWithout writes for a while, sends sig to the server with the index leader, and returns the time until
// the next acknowledged write. It returns errLeaderMoved, without a signal, if that server no longer leads.
func (s *system) gapWithout(ctx context.Context, leader int, sig syscall.Signal) (time.Duration, error) {
	w := &retrier{connect: func(ctx context.Context) (lane, error) { return s.failoverLane(ctx, leader) }}
	defer w.disconnect()
	// The random part keeps the fault from hitting the same phase of the servers' heartbeats in each turn.
	for end := time.Now().Add(time.Second + rand.N(time.Second)); time.Now().Before(end); {
		if err := w.write(ctx); err != nil {
			return 0, fmt.Errorf("before the fault: %w", err)
		}
	}
	now, err := s.failoverLeader(ctx)
	if err != nil {
		return 0, err
	}
	if now != leader {
		return 0, errLeaderMoved
	}
	began := time.Now()
	if err := syscall.Kill(s.pids[leader], sig); err != nil {
		return 0, err
	}
	if sig == syscall.SIGSTOP {
		cluster.AwaitStopped(s.pids[leader]) // otherwise the old leader could still acknowledge the next write
	}
	if err := w.write(ctx); err != nil {
		return 0, fmt.Errorf("after the fault: %w", err)
	}
	return time.Since(began), nil
}

// failoverLane returns a connection that sends one write at a time. It goes to another server than that
// with the index victim, except for Redis, whose replicas forward nothing: there it goes to the present primary.
func (s *system) failoverLane(ctx context.Context, victim int) (lane, error) {
	addr := s.addrs[(victim+1)%len(s.addrs)]
	switch s.key {
	case nats:
		return natsWriterAt(ctx, addr, failoverStream, 1, valueBytes)
	case redis3:
		var err error
		if addr, err = s.primary(ctx); err != nil {
			return lane{}, err
		}
	}
	return addScript(1, 1, valueBytes, []string{failoverStream}, false).lane(ctx, s, addr, 0)
}

// retrier is a client that repeats a write until it is acknowledged. One goroutine uses it.
type retrier struct {
	connect func(context.Context) (lane, error) // the lane must fail once the context ends

	conn   lane               // zero while there is no connection
	cancel context.CancelFunc // ends the context of conn
}

// write returns once a write is acknowledged. After failoverLimit it returns the error of the last attempt.
func (r *retrier) write(ctx context.Context) error {
	for deadline := time.Now().Add(failoverLimit); ; {
		err := r.attempt(ctx)
		if err == nil {
			return nil
		}
		r.disconnect() // otherwise a late reply would acknowledge the next attempt
		if time.Now().After(deadline) {
			return fmt.Errorf("no write was acknowledged within %v: %w", failoverLimit, err)
		}
		if err := pause(ctx, retryPause); err != nil {
			return err
		}
	}
}

// attempt connects if need be, and sends one write. It gives up after attemptTimeout.
func (r *retrier) attempt(ctx context.Context) (err error) {
	connected := r.conn.step != nil
	if !connected {
		ctx, r.cancel = context.WithCancel(ctx)
	}
	defer time.AfterFunc(attemptTimeout, r.cancel).Stop()
	if !connected {
		if r.conn, err = r.connect(ctx); err != nil {
			return err
		}
	}
	_, err = r.conn.step()
	return err
}

func (r *retrier) disconnect() {
	if r.conn.close != nil {
		r.conn.close()
	}
	if r.cancel != nil {
		r.cancel()
	}
	r.conn, r.cancel = lane{}, nil
}
