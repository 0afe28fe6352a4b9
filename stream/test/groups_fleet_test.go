package test

import (
	"fmt"
	"strings"
	"testing"
)

// Neither the summary of XPENDING nor _XGROUPS reads all names that a group has had.
func TestOldNamesCostLittle(t *testing.T) {
	c := newCrew(t, 256, "")
	p := 0
	c.put(keyIn(p, 256), 3)
	for i := range 4100 { // a partition of 256 lists 4,096
		c.at(p, fmt.Sprint("XREADGROUP GROUP g w", i, " STREAMS @ 0"))
	}
	for _, name := range []string{"w7", "w10", "w7"} {
		c.at(p, "XREADGROUP GROUP g "+name+" COUNT 1 STREAMS @ >")
	}
	if got := changeText(c.at(p, "XPENDING @ g")); !strings.HasSuffix(got, "w10 1 w7 2") {
		t.Errorf("XPENDING answers %s", got)
	}
	if got := changeText(c.at(p, "_XGROUPS @")); len(got) > 200 || !strings.Contains(got, "consumers 4100") {
		t.Errorf("_XGROUPS answers %.200q", got)
	}
}
