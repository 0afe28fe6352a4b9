package shard

import (
	"testing"
	"time"
)

func TestBacklog(t *testing.T) {
	type phase struct{ steps, writesEach, bytes int } // a step takes 10 ms
	for _, tc := range []struct {
		name   string
		phases []phase
		gentle bool
	}{
		{"a burst beside a client", []phase{{burstSteps - 1, 1, 20}}, false},
		{"a backlog beside a client", []phase{{burstSteps, 1, 20}}, true},
		{"a backlog alone", []phase{{500, 0, 20}}, false},
		{"a client comes", []phase{{500, 0, 20}, {1, 1, 20}}, true},
		{"the client wrote a second ago", []phase{{100, 1, 20}, {100, 0, 20}}, true},
		{"the client has left", []phase{{100, 1, 20}, {210, 0, 20}}, false},
		{"many clients", []phase{{500, 100, 20}}, false},
		{"few writes, but large ones", []phase{{500, 1, 5000}}, false},
		{"most of them have left", []phase{{500, 100, 20}, {210, 1, 20}}, true},
	} {
		var b backlog
		total, now := traffic{1e6, 1e9}, time.Hour
		for _, p := range tc.phases {
			for range p.steps {
				total.calls += uint64(1 + p.writesEach)
				total.bytes += uint64(50 + p.writesEach*p.bytes)
				now += 10 * time.Millisecond
				b.done(total, int64(now))
			}
		}
		if b.gentle() != tc.gentle {
			t.Errorf("%s: gentle is %v", tc.name, b.gentle())
		}
	}
}
