package test

import (
	"strings"
	"testing"

	"millrace/internal/kv/pebblekv"
	"millrace/state"
	"millrace/state/statetest"
)

// ready reports whether a blocked call is ready.
func ready(r *statetest.Rig, line string) bool {
	r.T.Helper()
	ok, err := r.State.Block(statetest.Argv(strings.Fields(line)...)).Ready(pebblekv.Reader{R: r.DB}, r.NowMS)
	if err != nil {
		r.T.Fatalf("%s: %v", line, err)
	}
	return ok
}

const (
	blockCall = "XREADGROUP GROUP g c BLOCK 0 STREAMS s t > >"
	claimCall = "XREADGROUP GROUP g c BLOCK 0 CLAIM 100 STREAMS s t > >"
)

// readyCase is a command after which a blocked XREADGROUP is ready or not.
type readyCase struct {
	name    string
	before  string // commands, separated by semicolons
	last    string // the command after which the call may be ready
	waitMS  int64  // time that passes afterwards
	call    string
	ready   bool
	touched string // names that last touches
}

var readyCases = []readyCase{
	{"nothing there", "", "XGROUP CREATE s h 0", 0, blockCall, false, ""},
	{"entry", "", "XADD s 1-0 f v", 0, blockCall, true, "s"},
	{"entry of the second", "", "XADD t 1-0 f v", 0, blockCall, true, "t"},
	{"entry read by another", "XADD s 1-0 f v", "XREADGROUP GROUP g d STREAMS s >", 0, blockCall, false, ""},
	{"entry deleted", "XADD s 1-0 f v", "XDEL s 1-0", 0, blockCall, false, ""},
	{"entry before the group's place", "XGROUP SETID s g 9", "XADD s 1-0 f v", 0, blockCall, false, "s"},
	{"group destroyed", "", "XGROUP DESTROY s g", 0, blockCall, true, "s"},
	{"group of another name destroyed", "XGROUP CREATE s h 0", "XGROUP DESTROY s h", 0, blockCall, false, "s"},
	{"stream deleted", "", "DEL t", 0, blockCall, true, "t"},
	// As in Redis, XGROUP SETID wakes no call. The next XADD does.
	{"moved back", "XADD s 1-0 f v;XREADGROUP GROUP g d STREAMS s >", "XGROUP SETID s g 0", 0, blockCall, true, ""},
	{"history", "", "XGROUP CREATECONSUMER s g d", 0, "XREADGROUP GROUP g c BLOCK 0 STREAMS s t > 0", true, ""},
	{"malformed", "", "XGROUP CREATECONSUMER s g d", 0, "XREADGROUP GROUP g c BLOCK 0 STREAMS s t > $", true, ""},
	{"no such option", "", "XGROUP CREATECONSUMER s g d", 0, "XREADGROUP GROUP g c BLOC 0 STREAMS s t > >", true, ""},

	{"pending, no claim", "XADD s 1-0 f v", "XREADGROUP GROUP g d STREAMS s >", 1000, blockCall, false, ""},
	{"pending, too young", "XADD s 1-0 f v", "XREADGROUP GROUP g d STREAMS s >", 99, claimCall, false, ""},
	{"pending, old enough", "XADD s 1-0 f v", "XREADGROUP GROUP g d STREAMS s >", 100, claimCall, true, ""},
	{"pending and deleted", "XADD s 1-0 f v;XREADGROUP GROUP g d STREAMS s >", "XDEL s 1-0", 100, claimCall, false, ""},
	{"pending and acknowledged", "XADD s 1-0 f v;XREADGROUP GROUP g d STREAMS s >", "XACK s g 1-0", 100, claimCall, false, ""},
	{"released", "XADD s 1-0 f v;XREADGROUP GROUP g d STREAMS s >", "XNACK s g FAIL IDS 1 1-0", 0, claimCall, true, "s"},
	{"made to look old", "XADD s 1-0 f v;XREADGROUP GROUP g d STREAMS s >", "XCLAIM s g d 0 1-0 IDLE 100", 0, claimCall, true, "s"},
	{"claim after a history", "XADD s 1-0 f v", "XREADGROUP GROUP g d STREAMS s >", 100,
		"XREADGROUP GROUP g c BLOCK 0 CLAIM 100 STREAMS t s > >", true, ""},
}

// retryCall waits in a group with a retry policy.
const retryPolicy = "XADD s 1-0 f v;XGROUP CFGSET s g ACK-TIMEOUT 1s BACKOFF 1s;XREADGROUP GROUP g d STREAMS s >"

func init() {
	readyCases = append(readyCases, []readyCase{
		{"retry, too early", retryPolicy, "_DUE", 1999, blockCall, false, ""},
		{"retry", retryPolicy, "_DUE", 2000, blockCall, true, ""},
		{"retry of a released entry", retryPolicy, "XNACK s g SILENT IDS 1 1-0", 0, blockCall, true, "s"},
		{"retry after a pause", retryPolicy, "XNACK s g FAIL IDS 1 1-0", 999, blockCall, false, "s"},
		{"retry without acknowledgement", retryPolicy, "_DUE", 2000, "XREADGROUP GROUP g c NOACK BLOCK 0 STREAMS s t > >", false, ""},
		{"retry of a deleted consumer", retryPolicy, "XGROUP DELCONSUMER s g d", 0, blockCall, true, "s"},
		{"paused", "XGROUP CFGSET s g PAUSED YES", "XADD s 1-0 f v", 0, blockCall, false, "s"},
		{"not paused any more", "XGROUP CFGSET s g PAUSED YES;XADD s 1-0 f v", "XGROUP CFGSET s g PAUSED NO", 0, blockCall, true, "s"},
	}...)
}

// TestXReadGroupReady checks after each of many commands whether a blocked XREADGROUP is
// ready: it must be when it would answer entries or an error. The command that makes it ready
// must touch the key, so that the shard looks at the call.
func TestXReadGroupReady(t *testing.T) {
	for _, test := range readyCases {
		t.Run(test.name, func(t *testing.T) {
			r := statetest.NewRig(t)
			r.Do("XGROUP CREATE s g 0 MKSTREAM")
			r.Do("XGROUP CREATE t g 0 MKSTREAM")
			r.Do("XGROUP CREATECONSUMER s g c")
			r.Do("XGROUP CREATECONSUMER t g c")
			if ready(r, test.call) != (test.name == "history" || test.name == "malformed" || test.name == "no such option") {
				t.Errorf("ready before anything was done")
			}
			for line := range strings.SplitSeq(test.before, ";") {
				if line != "" {
					r.Do(line)
				}
			}
			r.Touched()
			if v := r.Do(test.last); v.IsErr() {
				t.Fatalf("%s: %v", test.last, v)
			}
			if got := r.Touched(); got != test.touched {
				t.Errorf("%s touched %q, not %q", test.last, got, test.touched)
			}
			r.NowMS += test.waitMS
			if got := ready(r, test.call); got != test.ready {
				t.Errorf("ready is %t, not %t", got, test.ready)
			}
			// A call that is ready must answer something, and one that is not, nothing.
			if v := r.Do(test.call); v.IsNull() == test.ready {
				t.Errorf("%s answers %v", test.call, v)
			}
		})
	}
}

// TestReadKeys finds the keys of commands whose other words may have the names of options.
func TestReadKeys(t *testing.T) {
	for _, test := range []struct{ line, want string }{
		{"XREADGROUP GROUP g c STREAMS a b > >", "a b"},
		{"XREADGROUP GROUP STREAMS STREAMS STREAMS a >", "a"},
		{"XREADGROUP GROUP g c COUNT 1 BLOCK 0 CLAIM 5 NOACK MAXCOUNT 1 MAXSIZE 9 STREAMS STREAMS >", "STREAMS"},
		{"XREADGROUP COUNT 2 GROUP g c STREAMS COUNT BLOCK 0 0", "COUNT BLOCK"},
		{"XREADGROUP GROUP g c STREAMS a b >", ""},
		{"XREADGROUP GROUP g c FOO STREAMS a >", ""},
		{"XREADGROUP GROUP g c COUNT x STREAMS a >", ""},
		{"_XGROUPCHECK g a b", "a b"},
		{"XGROUP CREATE k g $", "k"},
		{"XINFO CONSUMERS k g", "k"},
		{"XACKDEL k g IDS 1 1", "k"},
	} {
		argv := statetest.Argv(strings.Fields(test.line)...)
		c, refusal := state.Lookup(argv)
		if c == nil || refusal != nil {
			t.Fatalf("%s: %v", test.line, refusal)
		}
		var keys []string
		for _, i := range c.KeyIndexes(argv) {
			keys = append(keys, string(argv[i]))
		}
		if got := strings.Join(keys, " "); got != test.want {
			t.Errorf("%s has keys %q, not %q", test.line, got, test.want)
		}
	}
}

// TestExpireTouches checks that the name of an expired stream is touched, so that blocked
// calls wake up, whichever command removes it.
func TestExpireTouches(t *testing.T) {
	const call = "XREADGROUP GROUP g c BLOCK 0 STREAMS s >"
	for _, last := range []string{"_EXPIRE", "DEL s", "EXPIRE s 10", "SET s v", "XADD s NOMKSTREAM 1 f v", "PEXPIRE s -1"} {
		r := statetest.NewRig(t)
		r.Do("XGROUP CREATE s g 0 MKSTREAM")
		r.Do("XGROUP CREATECONSUMER s g c")
		r.Do("PEXPIRE s 100")
		r.Touched()
		r.NowMS += 99
		if ready(r, call) {
			t.Error("the call is ready while the stream is there")
		}
		if r.NowMS++; last == "PEXPIRE s -1" {
			r.NowMS--
		}
		r.Do(last)
		if got := r.Touched(); got != "s" {
			t.Errorf("%s touched %q", last, got)
		}
		if !ready(r, call) {
			t.Errorf("after %s the call is not ready", last)
		}
		if got := r.Show(call); !strings.HasPrefix(got, "-NOGROUP ") && !strings.HasPrefix(got, "-WRONGTYPE ") {
			t.Errorf("after %s the call answers %s", last, got)
		}
	}
}
