package logwitness

import (
	"testing"

	"millrace/admin"
	"millrace/shard/witness"
)

// Until then the loss of another node would stop a shard for up to ten seconds.
func TestUnhealthyUntilCrashedNodeIsConfirmed(t *testing.T) {
	logs := Reports{{"a", witness.Report{}}, {"b", witness.Report{}}}
	var problems admin.Problems
	if logs.Unconfirmed(&problems); len(problems) != 0 {
		t.Errorf("without a crash: %v", problems)
	}
	logs[1].Unconfirmed = true
	if logs.Unconfirmed(&problems); problems.Healthy() || len(problems) != 1 || problems[0].Code != admin.ReplicaBehind.Code {
		t.Errorf("after a crash: %v", problems)
	}
}
