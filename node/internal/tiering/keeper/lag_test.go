package keeper

import (
	"testing"
	"time"

	"millrace/internal/format/cold"
)

// Two shards share a slack of 800 bytes, of which 100 are free.
func TestBrake(t *testing.T) {
	l, start := lags{shards: make(map[uint32]shardLag)}, time.Now()
	for i, step := range []struct {
		at    time.Duration
		wrote bool
		a, b  uint64 // local bytes of a stream in each shard; zero: it does not lag
		want  Brake  // of a
	}{
		{0, false, 5000, 9000, Brake{}},
		{0, false, 5100, 9000, Brake{}},
		{0, false, 5450, 9000, Brake{Delay: maxDelay / 2}},
		{0, false, 5450, 9350, Brake{Delay: maxDelay}},
		{0, false, 5450, 9351, Brake{Overrun: true}},
		{0, false, 4000, 9900, Brake{}}, // a keeps up
		{0, false, 4450, 0, Brake{Delay: maxDelay / 2}},
		{stallAfter + 1, false, 4000, 0, Brake{Stalled: true}},
		{stallAfter + 1, true, 4000, 0, Brake{}},
		{3 * stallAfter, false, 0, 0, Brake{}},
		{3 * stallAfter, false, 7000, 0, Brake{}}, // its uploads have had no time yet
	} {
		now := start.Add(step.at)
		if step.wrote {
			l.wrote(now)
		}
		for shard, size := range []uint64{step.a, step.b} {
			var pass shardLag
			if size > 0 {
				l.note(uint32(shard), &pass, []cold.Lag{{Name: []byte("s"), LocalBytes: size}}, now)
			}
			l.set(uint32(shard), pass)
		}
		if got, _ := l.brake(0, []byte("s"), 800, now); got != step.want {
			t.Errorf("step %d: %+v, want %+v", i, got, step.want)
		}
	}
}

// One failed upload refuses nobody.
func TestBrakeAfterFailures(t *testing.T) {
	k, pass := New(Config{}), shardLag{}
	k.lags.note(1, &pass, []cold.Lag{{Name: []byte("s"), LocalBytes: 1}}, time.Now())
	k.lags.set(1, pass)
	for i, step := range []struct{ failed, stalled bool }{{true, false}, {true, true}, {false, false}} {
		k.queue.finish(job{name: "s"}, step.failed, time.Now())
		if got := k.Brake(1, []byte("s"), 800); got.Stalled != step.stalled {
			t.Errorf("upload %d: %+v", i, got)
		}
	}
}
