package test

import (
	"strings"
	"testing"

	"millrace/resp"
	"millrace/state/statetest"
)

func setPolicies(r *statetest.Rig, text string) {
	r.Run(statetest.Argv("_SETTING", "stream-policies", text))
}

// TestPoliciesHoldBeforeTheWalk changes stream-policies while a stream exists. No _DUE has looked at it yet.
func TestPoliciesHoldBeforeTheWalk(t *testing.T) {
	r := statetest.NewRig(t)
	setPolicies(r, "s TRIM-MAXLEN 0 TRIM-REFS ACKED")
	r.Do("XADD s 1-0 f " + valueOf(2000))
	settle(r, 2000)
	setPolicies(r, "s FULL-BYTES 1kb")
	if got := r.Show("XINFO STREAM s POLICY"); !strings.Contains(got, `"trim-maxlen", $-1`) || !strings.Contains(got, `"full-bytes", :1024`) {
		t.Errorf("the policy is %s", got)
	}
	if got := r.Show("XADD s 2-0 f v"); !strings.HasPrefix(got, "-FULL") {
		t.Errorf("XADD answers %s", got)
	}

	setPolicies(r, "s TRIM-MAXLEN 1")
	settle(r, 2000)
	setPolicies(r, "")
	fill(r, "s", 2, 300)
	expect(r, "XLEN s", ":300")
	r.Check(t)
}

func TestRestoreChecksTheRuleOfTheName(t *testing.T) {
	r := statetest.NewRig(t)
	setPolicies(r, "job TRIM-REFS ACKED")
	r.Do("XADD job 1-0 k old")
	r.Do("XADD s 2-0 k new")
	r.Do("XCFGSET s COMPACT k")
	got := resp.Print(r.Run(statetest.Argv("RESTORE", "job", "0", string(r.Do("DUMP s").Str), "REPLACE")), 2)
	if got != "-ERR COMPACT cannot be combined with TRIM-REFS ACKED" {
		t.Errorf("RESTORE answers %s", got)
	}
	expect(r, "XRANGE job - +", `[["1-0", ["k", "old"]]]`)
}
