package placement

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"millrace/internal/base/level"
)

func TestEndedSessions(t *testing.T) {
	m := newMeta()
	m.must(t, strings.Fields(fmt.Sprintf("FOUND %s 1 1 1 %s a:5 2 %d 1.3", clusterID, nodeArgs("a"), level.LogOutsEndSessions))...)
	want := func(ended string) {
		t.Helper()
		e := m.Map().EndedSessions
		if got := fmt.Sprint(e.Has(5), e.Has(10), e.Has(20), e.Has(25)); got != ended {
			t.Errorf("with %d log-outs: %s, want %s", len(e), got, ended)
		}
		if back, err := DecodeMap(m.Map().Append(nil)); err != nil || !reflect.DeepEqual(back, m.Map()) {
			t.Errorf("the map does not survive its encoding: %v", err)
		}
	}
	for _, began := range []string{"20", "10", "20"} {
		m.must(t, "SESSION.END", began)
	}
	want("false true true false")
	for i := range maxEndedSessions - 1 {
		m.must(t, "SESSION.END", fmt.Sprint(100+i))
	}
	want("true true true false") // 10 is dropped, and stays ended
	if _, ok := Check([][]byte{[]byte("SESSION.END"), []byte("1")}, level.LogOutsEndSessions-1); ok {
		t.Error("SESSION.END passes at a level whose nodes would halt at it")
	}
}
