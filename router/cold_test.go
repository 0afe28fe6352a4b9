package router

import (
	"bytes"
	"testing"
)

func TestColdKeys(t *testing.T) {
	for call, want := range map[string]string{
		"XADD s * f v":                           "",
		"xack s g 1-1":                           "",
		"XDEL s 1-1":                             "s",
		"XDEL":                                   "",
		"XREADGROUP GROUP g c STREAMS s t > >":   "s t",
		"XACK u g 1-1; XADD s * f v; XDEL t 1-1": "s t",
	} {
		var cmds [][][]byte
		for line := range bytes.SplitSeq([]byte(call), []byte(";")) {
			cmds = append(cmds, bytes.Fields(line))
		}
		if got := bytes.Join(coldKeys(cmds), []byte(" ")); string(got) != want {
			t.Errorf("%s: keys %q, want %q", call, got, want)
		}
	}
}
