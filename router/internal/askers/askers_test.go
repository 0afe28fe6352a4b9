package askers

import (
	"strconv"
	"testing"
	"time"
)

func TestSetDropsTheOldest(t *testing.T) {
	var s Set
	began := time.Unix(1000, 0)
	for i := range maxAskers + 1 {
		s.Add(strconv.Itoa(i), began.Add(time.Duration(i)))
	}
	if s.Has("0", began) || !s.Has("1", began) {
		t.Error("a full set must drop the program that has not asked for longest, and no other")
	}
	if s.Has("1", began.Add(askerTime+time.Second)) {
		t.Errorf("a program is remembered beyond %v", askerTime)
	}
}
