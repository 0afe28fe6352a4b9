package main

import (
	"strings"
	"testing"

	"millrace/internal/bench/wire"
)

func TestPaddedScripts(t *testing.T) {
	for size, script := range map[int]luaScript{8_000: bullAdd, 40_000: bullNext} {
		if n := len(script.source); n < size || n > size+1100 {
			t.Errorf("a script has %d bytes instead of about %d", n, size)
		}
	}
}

func TestCheckConsecutive(t *testing.T) {
	for _, test := range []struct {
		name string
		ids  []int
		ok   bool
	}{
		{"all, in any order", []int{7, 5, 6}, true},
		{"one twice", []int{5, 6, 6, 7}, false},
		{"one skipped", []int{4, 6, 7}, false},
		{"the last is missing", []int{4, 5, 6}, false},
	} {
		if err := checkConsecutive(test.ids, 7); (err == nil) != test.ok {
			t.Errorf("%s: %v", test.name, err)
		}
	}
}

func TestTakenJob(t *testing.T) {
	reply := func(hash ...string) []byte { return wire.Request([]byte("*2\r\n$2\r\n42\r\n"), hash...) }
	data := newJobData(wire.NewNoise())
	if id, err := takenJob(reply("name", "job", "data", data)); id != 42 || err != nil {
		t.Errorf("job %d, %v", id, err)
	}
	for name, bad := range map[string][]byte{
		"no job":       []byte("*0\r\n"),
		"no data":      reply("starts", "1"),
		"short data":   reply("data", data[:3]),
		"altered data": reply("data", data[:50]+strings.Repeat("x", valueBytes-50)),
	} {
		if _, err := takenJob(bad); err == nil {
			t.Errorf("%s: the reply is accepted", name)
		}
	}
}
