package migrate

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"millrace/admin"
	"millrace/kv"
	"millrace/resp"
)

func TestSteps(t *testing.T) {
	for line, want := range map[string]string{
		"XTRIM s MAXLEN = 5 LIMIT 9":                    "[[XTRIM s MAXLEN = 5]]",
		"XADD s IDMP 1 limit MINID = 5 LIMIT 9 7-0 f v": "[[XADD s MINID = 5 7-0 f v] [XIDMPRECORD s 1 limit 7-0]]",
		"XADD s IDMPAUTO p MAXLEN 5 7-0 limit 9":        "[[XADD s MAXLEN 5 7-0 limit 9]]",
		"HSETEX s KEEPTTL FIELDS 1 a 2.5":               "[[HSET s a 2.5]]",
		"MSETEX 2 other a s pxat NX PXAT 4":             "[[SET s pxat PXAT 4503599627370500]]",
	} {
		r := &round{Import: &Import{Options: Options{Match: "*"}, replays: true}, steps: make(map[uint16][]step)}
		v, _, _ := resp.ParseValue(admin.AppendCommand(nil, strings.Fields(line)...))
		err := r.take(plainHashSet(v.Elems))
		var got [][]string
		for _, s := range r.steps[kv.Slot([]byte("s"))] {
			got = append(got, s.words)
		}
		if fmt.Sprint(got) != want || err != nil {
			t.Errorf("%s: %v, %v", line, got, err)
		}
	}
}

// A spool sheds applied commands, and has the others after a restart.
func TestSpool(t *testing.T) {
	dir := t.TempDir()
	s, err := openSpool(dir)
	if err != nil {
		t.Fatal(err)
	}
	s.update(func(st *state) { st.Source, st.Applied.Offset = "id", 7 })
	s.Write(append(make([]byte, shedBytes+1), "ab"...))
	s.update(func(st *state) { st.Applied.Offset += shedBytes + 1 })
	s.Write([]byte("c"))
	if !running(dir) {
		t.Error("the spool is not locked")
	}
	s.close()
	if s, err = openSpool(dir); err != nil {
		t.Fatal(err)
	}
	defer s.close()
	files, _ := os.ReadDir(dir)
	if b, err := s.unapplied(100); string(b) != "abc" || s.received != shedBytes+11 || len(files) != 2 || s.state.Start == 7 {
		t.Errorf("%q, %v; up to %d; %v", b, err, s.received, files)
	}
}
