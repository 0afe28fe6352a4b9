package check

import (
	"slices"
	"testing"
	"time"
)

func TestSpan(t *testing.T) {
	const later = time.Hour
	for _, c := range []struct {
		name   string
		before func(s *story, items []Item)
		began  time.Duration
		got    []int // indexes of the entries 1-0 to 4-0, in a read from 2-0 to 4-0
		want   []string
	}{
		{name: "whole", got: []int{1, 2, 3}},
		{name: "gap", got: []int{1, 3}, want: []string{"B1"}},
		{name: "short", got: []int{1, 2}, want: []string{"B1"}},
		{name: "outside", got: []int{0, 1, 2, 3}, want: []string{"S6"}},
		{name: "twice", got: []int{1, 2, 2, 3}, want: []string{"S6"}},
		{name: "altered", before: func(_ *story, it []Item) { it[2].Filler = "x" }, got: []int{1, 2, 3}, want: []string{"S4"}},
		{name: "perhaps deleted", before: func(s *story, it []Item) { s.Gone(it[2].Payload) }, got: []int{1, 3}},
		{name: "deleted meanwhile", before: func(s *story, it []Item) { s.Deleted(it[2].ID) }, got: []int{1, 2, 3}},
		{name: "deleted before", before: func(s *story, it []Item) { s.Deleted(it[2].ID) }, began: later, got: []int{1, 2, 3}, want: []string{"B2"}},
		{name: "perhaps trimmed", before: func(s *story, it []Item) { s.Cutting(it[2].ID) }, got: []int{2, 3}},
		{name: "trimmed too far", before: func(s *story, it []Item) { s.Cutting(it[2].ID) }, got: []int{3}, want: []string{"B1"}},
		{name: "trimmed before", before: func(s *story, it []Item) { s.Cut(it[2].ID) }, began: later, got: []int{1, 2, 3}, want: []string{"B2"}},
	} {
		s := newStory(StreamOptions{})
		items := make([]Item, 4)
		for i := range items {
			_, items[i] = s.add(uint64(i + 1))
		}
		if c.before != nil {
			c.before(s, items)
		}
		read := Span{How: "XRANGE", Began: c.began, From: ID{2, 0}, To: ID{4, 0}}
		for _, i := range c.got {
			read.Items = append(read.Items, items[i])
		}
		s.CheckSpan(read)
		problems, _ := s.p.All()
		if !slices.EqualFunc(problems, c.want, func(p Problem, want string) bool { return p.Invariant == want }) {
			t.Errorf("%s: %v, want %v", c.name, problems, c.want)
		}
	}
}
