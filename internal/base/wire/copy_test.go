package wire

import (
	"bytes"
	"crypto/rand"
	"testing"
)

func TestAppendInSteps(t *testing.T) {
	all := make([]byte, 3*copyStep+1)
	rand.Read(all)
	for _, cut := range []int{0, 1, copyStep, copyStep + 1, len(all)} {
		if got := Append(Append(nil, all[:cut]), all[cut:]); !bytes.Equal(got, all) {
			t.Errorf("Append at %d differs", cut)
		}
		if dst := make([]byte, cut); Copy(dst, all) != cut || !bytes.Equal(dst, all[:cut]) {
			t.Errorf("Copy of %d bytes differs", cut)
		}
	}
}
