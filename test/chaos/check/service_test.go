package check

import (
	"io"
	"strings"
	"testing"
	"time"

	"millrace/test/chaos/measure"
)

// steady returns a period of two ready nodes, each with a probe that makes ten calls a second.
func steady(seconds int) Period {
	calls := measure.Tally{Served: 10 * seconds}
	return Period{
		Took: time.Duration(seconds) * time.Second, Ready: []bool{true, true}, Acked: 1000 * seconds,
		Calls: map[measure.Client]measure.Tally{{Node: 0, Shard: 1}: calls, {Node: 1, Shard: 1}: calls},
	}
}

func TestService(t *testing.T) {
	probe, readers := measure.Client{Node: 1, Shard: 1}, measure.Client{Node: 1}
	failed := measure.Tally{Served: 30, Failed: 1, Err: io.EOF}
	// Each change gets four seconds before the fault, and periods of three seconds and of one during it.
	for _, tc := range []struct {
		name    string
		change  func(s *Service)
		checked bool
		broken  string
	}{
		{"as usual", func(*Service) {}, true, ""},
		{"half of the rate", func(s *Service) { s.During[0].Calls[probe] = measure.Tally{Served: 10} }, true, ""},
		{"less than half", func(s *Service) { s.During[0].Calls[probe] = measure.Tally{Served: 9} }, true, "node 2: 4.8 calls a second, usually 10.0"},
		{"a call that hangs", func(s *Service) { delete(s.During[0].Calls, probe) }, true, "2.5 calls a second"},
		{"the machine has become slower", func(s *Service) {
			s.During[0].Calls[probe] = measure.Tally{Served: 9}
			s.Usual = append(s.Usual, steady(4))
			s.Usual[1].Calls[probe] = measure.Tally{Served: 30}
		}, true, ""},
		{"one error", func(s *Service) { s.During[1].Calls[probe] = failed }, true, "1 of 61 calls failed"},
		{"an error of a reader", func(s *Service) { s.During[0].Calls[readers] = failed }, true, "the readers at node 2"},
		{"readers that have moved on", func(s *Service) { s.Usual[0].Calls[readers] = measure.Tally{Served: 99} }, true, ""},
		{"an error while not ready", func(s *Service) { s.During[0].Calls[probe], s.During[0].Ready[1] = failed, false }, true, ""},
		{"an error when ready again", func(s *Service) { s.During[1].Calls[probe], s.During[0].Ready[1] = failed, false }, true, "failed"},
		{"slow writers", func(s *Service) { s.During[0].Acked = 900 }, true, "all writers: 475"},
		{"slow writers beside a node that is not ready", func(s *Service) { s.During[0].Acked, s.During[0].Ready[1] = 900, false }, true, ""},
		{"no node is ready", func(s *Service) { clear(s.During[0].Ready); clear(s.During[1].Ready) }, true, "no node is ready"},
		{"too few calls before", func(s *Service) { s.Usual[0].Calls[probe] = measure.Tally{Served: 9} }, false, ""},
		{"too short", func(s *Service) { s.During = s.During[1:] }, false, ""},
	} {
		s := Service{Usual: []Period{steady(4)}, During: []Period{steady(3), steady(1)}}
		tc.change(&s)
		if f := s.Judge(); f.Checked != tc.checked || (f.Broken == "") != (tc.broken == "") || !strings.Contains(f.Broken, tc.broken) {
			t.Errorf("%s: %+v", tc.name, f)
		}
	}
}
