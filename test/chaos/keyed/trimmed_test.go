package keyed

import (
	"testing"

	"millrace/test/chaos/check"
)

func TestTrimmed(t *testing.T) {
	all := []Entry{{ID: id(1, 0)}, {ID: id(2, 0)}, {ID: id(3, 0)}}
	for name, tell := range map[string]func(s *Trimmed, bad bool) []Entry{
		"back after a trim": func(s *Trimmed, bad bool) []Entry {
			if s.Trimming(id(2, 0)); bad {
				s.Done(id(2, 0), 1)
			}
			return all
		},
		"back after a lower trim": func(s *Trimmed, bad bool) []Entry {
			for _, minID := range []check.ID{id(3, 0), id(1, 0)} {
				s.Trimming(minID)
				s.Done(minID, 0)
			}
			return all[pick(bad, 2, 1):]
		},
		"the threshold is lost": func(s *Trimmed, bad bool) []Entry {
			s.Trimming(id(2, 0))
			return all[pick(bad, 1, 2):]
		},
		"a read misses an entry": func(s *Trimmed, bad bool) []Entry {
			if s.Added(id(4, 0)); bad {
				s.Reading()
			}
			return all
		},
	} {
		tellTwice(t, "D3", name, func(p *check.Problems, bad bool) {
			s := NewTrimmed("recent", p, &Tally{})
			for _, e := range all {
				s.Added(e.ID)
			}
			s.Reading()
			s.Read(tell(s, bad))
		})
	}
}
