package main

import (
	"testing"
	"time"
)

func TestUsageCountsKernelThreads(t *testing.T) {
	for _, c := range []struct {
		name     string
		old, now threadTimes
		want     time.Duration
	}{
		{"none is visible", nil, nil, 0},
		{"the same threads", threadTimes{"9": 5, "10": 7}, threadTimes{"9": 8, "10": 7}, 3},
		{"one has started", threadTimes{"9": 5}, threadTimes{"9": 6, "10": 4}, 5},
		{"one has ended", threadTimes{"9": 5, "10": 700}, threadTimes{"9": 6}, 1},
		{"an ID is used again", threadTimes{"9": 500}, threadTimes{"9": 2}, 2},
	} {
		got := usage{cpu: 130, threads: c.now}.since(usage{cpu: 30, threads: c.old})
		if got.kernel != c.want || got.cpu != 100+c.want {
			t.Errorf("%s: %v of %v are the kernel's, want %v of %v", c.name, got.kernel, got.cpu, c.want, 100+c.want)
		}
	}
}
