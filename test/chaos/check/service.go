package check

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"millrace/test/chaos/measure"
)

// Finding is the result of a check that needs samples.
type Finding struct {
	Checked bool   // there were enough samples
	Broken  string // how the invariant was broken; empty: it was not
}

const (
	// usualShare is the part of its usual rate that a client must get during a fault.
	usualShare = 0.5
	// A rate is judged if the client was served leastUsual times without a fault, and its node was ready for leastReady during the fault.
	leastUsual = 10
	leastReady = 3 * time.Second
	// mostNamed bounds the clients that a finding names.
	mostNamed = 4
)

// Period is the service of all clients for some time.
type Period struct {
	Took  time.Duration
	Ready []bool // by node: it said that it is ready at both ends of the period
	Calls map[measure.Client]measure.Tally
	Acked int // XADDs of all writers
}

// Service is the service of clients during a fault that lasts (L7).
type Service struct {
	Usual  []Period // without a fault; at least one. The lowest rate counts, because the machine itself may have become slower
	During []Period
}

// Judge checks that the clients of each ready node got no error, and half of their usual rate. It judges each probe
// alone, so that healthy shards cannot make up for a slow one.
func (s Service) Judge() Finding {
	var broken []string
	compared, scarce := 0, false
	for _, c := range s.clients() {
		got, ready := s.whileReady(c)
		if got.Failed > 0 {
			broken = append(broken, fmt.Sprintf("%v: %d of %d calls failed, the last with %q", c, got.Failed, got.Failed+got.Served, got.Err))
			continue
		}
		if !c.IsProbe() || ready < leastReady {
			continue
		}
		usual, ok := s.usual(func(p Period) int { return p.Calls[c].Served })
		if !ok {
			scarce = true
			continue
		}
		compared++
		if rate := float64(got.Served) / ready.Seconds(); rate < usualShare*usual {
			broken = append(broken, fmt.Sprintf("%v: %.1f calls a second, usually %.1f", c, rate, usual))
		}
	}
	if text := s.ofAllNodes(); text != "" {
		broken = slices.Insert(broken, 0, text)
	}
	if len(broken) > mostNamed {
		broken = append(broken[:mostNamed], fmt.Sprintf("and %d more", len(broken)-mostNamed))
	}
	return Finding{Checked: len(broken) > 0 || compared > 0 && !scarce, Broken: strings.Join(broken, "; ")}
}

// ofAllNodes returns what is broken of the cluster as a whole, or "". The rate of all writers counts only while all nodes
// are ready, because most writers move from node to node without asking.
func (s Service) ofAllNodes() string {
	var acked int
	var took time.Duration
	some, all := false, true
	for _, p := range s.During {
		some, all = some || slices.Contains(p.Ready, true), all && !slices.Contains(p.Ready, false)
		acked, took = acked+p.Acked, took+p.Took
	}
	if took < leastReady {
		return ""
	}
	if !some {
		return "no node is ready"
	}
	usual, ok := s.usual(func(p Period) int { return p.Acked })
	if rate := float64(acked) / took.Seconds(); all && ok && rate < usualShare*usual {
		return fmt.Sprintf("all writers: %.0f XADDs a second, usually %.0f", rate, usual)
	}
	return ""
}

// clients returns all clients that have ended a call, by node and shard.
func (s Service) clients() (all []measure.Client) {
	for _, p := range slices.Concat(s.Usual, s.During) {
		for c := range p.Calls {
			all = append(all, c)
		}
	}
	slices.SortFunc(all, measure.Client.Compare)
	return slices.Compact(all)
}

// whileReady sums the calls of a client, and the time, over the periods in which its node was ready.
func (s Service) whileReady(c measure.Client) (sum measure.Tally, took time.Duration) {
	for _, p := range s.During {
		if !p.Ready[c.Node] {
			continue
		}
		t := p.Calls[c]
		sum.Served, sum.Failed, took = sum.Served+t.Served, sum.Failed+t.Failed, took+p.Took
		if t.Err != nil {
			sum.Err = t.Err
		}
	}
	return sum, took
}

// usual returns the lowest rate a second of count without a fault, or false if a period has too few samples.
func (s Service) usual(count func(Period) int) (rate float64, ok bool) {
	var rates []float64
	for _, p := range s.Usual {
		if count(p) < leastUsual {
			return 0, false
		}
		rates = append(rates, float64(count(p))/p.Took.Seconds())
	}
	return slices.Min(rates), true
}
