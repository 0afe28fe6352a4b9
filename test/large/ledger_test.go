package main

import (
	"fmt"
	"strings"
	"testing"

	"millrace/test/chaos/check"
)

func TestAudit(t *testing.T) {
	l := newLedger(1, 0)
	id := func(ms int) check.ID { return check.ID{MS: uint64(ms)} }
	// The write with serial n gets the ID n+1. The trim keeps serial 3 and the later ones.
	for serial, o := range []outcome{acked, acked, acked, acked, refused, inDoubt} {
		l.settle(l.begin(large), o, id(serial+1))
	}
	l.trimHalf()
	l.beginBackup()
	l.settle(l.begin(large), acked, id(7))

	type entry struct{ ms, serial int }
	for _, tc := range []struct {
		name              string
		entries           []entry
		altered, restored bool
		want              string
	}{
		{name: "whole", entries: []entry{{4, 3}, {7, 6}}, want: "<nil>"},
		{name: "with the write in doubt", entries: []entry{{4, 3}, {7, 6}, {9, 5}}, want: "<nil>"},
		{name: "restored", entries: []entry{{4, 3}}, restored: true, want: "<nil>"},
		{name: "lost at the end", entries: []entry{{4, 3}}, want: "lacks 1 that were acknowledged, first 7-0"},
		{name: "lost by the backup", entries: []entry{{7, 6}}, restored: true, want: "first 4-0"},
		{name: "altered", entries: []entry{{4, 3}}, altered: true, want: "altered value"},
		{name: "other ID", entries: []entry{{5, 3}}, want: "acknowledged as 4-0"},
		{name: "out of order", entries: []entry{{7, 6}, {4, 3}}, want: "follows 7-0"},
		{name: "doubled", entries: []entry{{5, 5}, {6, 5}}, want: "repeats"},
		{name: "refused", entries: []entry{{5, 4}}, want: "was refused"},
		{name: "trimmed", entries: []entry{{3, 2}}, want: "was trimmed"},
		{name: "invented", entries: []entry{{8, 7}}, want: "never written"},
	} {
		a := l.audit(large)
		var err error
		for _, e := range tc.entries {
			value := l.value(write{large, e.serial})
			if tc.altered {
				value[len(value)-1]++
			}
			if err = a.entry(id(e.ms), value); err != nil {
				break
			}
		}
		if err == nil {
			err = a.end(tc.restored)
		}
		if !strings.Contains(fmt.Sprint(err), tc.want) {
			t.Errorf("%s: got %v, want %q", tc.name, err, tc.want)
		}
	}
}
