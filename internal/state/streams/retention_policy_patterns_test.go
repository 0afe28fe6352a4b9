package streams_test

import (
	"strings"
	"testing"

	"millrace/resp"
)

func (r *rig) setPolicies(text string) { r.run(argvOf("_SETTING", "stream-policies", text)) }

// TestPoliciesHoldBeforeTheWalk changes stream-policies while a stream exists. No _DUE has looked at it yet.
func TestPoliciesHoldBeforeTheWalk(t *testing.T) {
	r := newRig(t)
	r.setPolicies("s TRIM-MAXLEN 0 TRIM-REFS ACKED")
	r.do("XADD s 1-0 f " + valueOf(2000))
	r.settle(2000)
	r.setPolicies("s FULL-BYTES 1kb")
	if got := r.show("XINFO STREAM s POLICY"); !strings.Contains(got, `"trim-maxlen", $-1`) || !strings.Contains(got, `"full-bytes", :1024`) {
		t.Errorf("the policy is %s", got)
	}
	if got := r.show("XADD s 2-0 f v"); !strings.HasPrefix(got, "-FULL") {
		t.Errorf("XADD answers %s", got)
	}

	r.setPolicies("s TRIM-MAXLEN 1")
	r.settle(2000)
	r.setPolicies("")
	r.fill("s", 2, 300)
	r.expect("XLEN s", ":300")
	r.check(t)
}

func TestRestoreChecksTheRuleOfTheName(t *testing.T) {
	r := newRig(t)
	r.setPolicies("job TRIM-REFS ACKED")
	r.do("XADD job 1-0 k old")
	r.do("XADD s 2-0 k new")
	r.do("XCFGSET s COMPACT k")
	got := resp.Print(r.run(argvOf("RESTORE", "job", "0", string(r.do("DUMP s").Str), "REPLACE")), 2)
	if got != "-ERR COMPACT cannot be combined with TRIM-REFS ACKED" {
		t.Errorf("RESTORE answers %s", got)
	}
	r.expect("XRANGE job - +", `[["1-0", ["k", "old"]]]`)
}
