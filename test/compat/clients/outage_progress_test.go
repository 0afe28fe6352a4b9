package clients

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// progress records the output of a producer or a consumer. A line with a number stands for an
// entry that was added or received. Any other line is an error. It is safe for concurrent use.
type progress struct {
	mu      sync.Mutex
	partial []byte         // the start of the next line
	entries []string       // their numbers
	times   []time.Time    // when each of entries was reported
	errors  map[string]int // how often each was reported
}

func newProgress() *progress { return &progress{errors: map[string]int{}} }

func (p *progress) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	lines := bytes.Split(append(p.partial, b...), []byte("\n"))
	p.partial = lines[len(lines)-1]
	for _, raw := range lines[:len(lines)-1] {
		line := string(raw)
		if _, err := strconv.Atoi(line); err != nil {
			p.errors[line]++
			continue
		}
		p.entries = append(p.entries, line)
		p.times = append(p.times, time.Now())
	}
	return len(b), nil
}

// numbers returns the numbers of all entries so far.
func (p *progress) numbers() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.entries)
}

// movedSince reports whether there was an entry after since.
func (p *progress) movedSince(since time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.times, since.Before)
}

// longestGap returns the longest time without an entry between from and to.
func (p *progress) longestGap(from, to time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	var longest time.Duration
	last := from
	for _, at := range p.times {
		if at.After(from) && at.Before(to) {
			longest = max(longest, at.Sub(last))
			last = at
		}
	}
	return max(longest, to.Sub(last))
}

// errorList returns each error on a line of its own, with its count.
func (p *progress) errorList() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	var list strings.Builder
	for _, text := range slices.Sorted(maps.Keys(p.errors)) {
		fmt.Fprintf(&list, "\n%6d × %.160s", p.errors[text], text)
	}
	return list.String()
}

func TestLongestGap(t *testing.T) {
	at := func(seconds int64) time.Time { return time.Unix(seconds, 0) }
	p := progress{times: []time.Time{at(10), at(11), at(14), at(15)}}
	for _, c := range []struct {
		name     string
		from, to int64
		want     time.Duration
	}{
		{"between two entries", 10, 15, 3 * time.Second},
		{"before the first entry", 5, 15, 5 * time.Second},
		{"after the last entry", 10, 22, 7 * time.Second},
		{"without entries", 12, 13, time.Second},
	} {
		if got := p.longestGap(at(c.from), at(c.to)); got != c.want {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}
