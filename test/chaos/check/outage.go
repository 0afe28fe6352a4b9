package check

import (
	"fmt"
	"time"

	"millrace/test/chaos/measure"
)

// NoticeWithin is how long clients may fail before no status is healthy any more (L8).
const NoticeWithin = 10 * time.Second

// Answer is the result of asking a node for its status. A node that does not answer is not Healthy.
type Answer struct {
	Asked, Answered time.Duration
	Healthy         bool
}

// JudgeStatus checks the answers of one node, the oldest first, against an outage. An answer counts if it was asked
// for NoticeWithin into the outage, and a call that began after it has failed too. It takes two healthy ones in a row to
// break the invariant, because one may fall into the moment between two faults.
func JudgeStatus(o measure.Outage, answers []Answer) Finding {
	var f Finding
	var before *Answer // the last one that counts
	for i, a := range answers {
		if a.Asked < o.First+NoticeWithin || a.Answered > o.Last {
			continue
		}
		if before != nil && before.Healthy && a.Healthy {
			return Finding{Checked: true, Broken: fmt.Sprintf("%v has had only errors for %v, the last %q",
				o.Client, (a.Asked - o.First).Round(100*time.Millisecond), o.Err)}
		}
		f.Checked = f.Checked || !a.Healthy
		before = &answers[i]
	}
	return f
}
