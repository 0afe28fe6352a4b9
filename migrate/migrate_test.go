package migrate

import (
	"os"
	"strings"
	"testing"
)

func TestWithoutLimit(t *testing.T) {
	for line, want := range map[string]string{
		"XTRIM s MAXLEN = 5 LIMIT 9":                "XTRIM s MAXLEN = 5",
		"XADD s IDMP 1 limit MINID = 5 LIMIT 9 7-0": "XADD s IDMP 1 limit MINID = 5 7-0",
		"XADD limit MAXLEN 5 7-0 limit 9":           "XADD limit MAXLEN 5 7-0 limit 9",
	} {
		if got := strings.Join(withoutLimit(strings.Fields(line)), " "); got != want {
			t.Errorf("%s: %s", line, got)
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
