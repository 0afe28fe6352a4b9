package encoded

import (
	"bytes"
	"testing"
)

func TestElements(t *testing.T) {
	for reply, want := range map[string]string{
		"*2\r\n:1\r\n*1\r\n$2\r\n\r\n\r\n": ":1\r\n|*1\r\n$2\r\n\r\n\r\n",
		"%1\r\n+k\r\n:1\r\n":               "+k\r\n:1\r\n",
		"*-1\r\n":                          "",
	} {
		elems, err := Elements([]byte(reply))
		if got := bytes.Join(elems, []byte("|")); err != nil || string(got) != want {
			t.Errorf("%q has %q, %v; want %q", reply, got, err, want)
		}
	}
	for _, reply := range []string{":1\r\n", "*2\r\n:1\r\n", "*1\r\n:1\r\n:2\r\n"} {
		if _, err := Elements([]byte(reply)); err == nil {
			t.Errorf("%q is taken for an array", reply)
		}
	}
}
