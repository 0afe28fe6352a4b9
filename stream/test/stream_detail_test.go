package test

import (
	"testing"

	"millrace/internal/base/level"
	"millrace/state/statetest"
)

// A script can store a refusal, so it sees the wrong word only once all replicas name it.
func TestScriptSeesWrongWordByLevel(t *testing.T) {
	for featureLevel, want := range map[uint8]string{
		level.WrongWordsAreNamed - 1: "ERR syntax error",
		level.WrongWordsAreNamed:     `ERR syntax error: unexpected "FOO"`,
	} {
		r := statetest.NewRig(t)
		r.State.SetLevel(featureLevel)
		for _, words := range []string{"'XGROUP', 'CFGSET', 's', 'g', 'FOO', 1", "'XSCHED', 'LIST', 's', 'FOO'"} { // refused by Check, and by Run
			argv := statetest.Caller{}.Context.Call(statetest.Argv("EVAL", "return redis.pcall("+words+").err", "1", "s"), false)
			if got := string(statetest.Opened(r.Apply(argv)[0]).Str); got != want {
				t.Errorf("%s at level %d: got %q, want %q", words, featureLevel, got, want)
			}
		}
	}
}
