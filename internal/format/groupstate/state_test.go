package groupstate

import "testing"

const (
	hour    = 3_600_000
	now     = 10 * hour
	justNow = now - 1000
	longAgo = now - hour
)

func TestOf(t *testing.T) {
	for _, tc := range []struct {
		name   string
		facts  Facts
		heldBy string
		want   State
	}{
		{"consumers block on an empty stream", Facts{ReadMS: longAgo}, "", Idle},
		{"a backlog is read", Facts{Lags: true, Ready: true, ProgressMS: justNow}, "", Working},
		{"an entry comes between two polls", Facts{Lags: true, Ready: true, ReadMS: justNow, ReadyMS: now}, "", Working},
		{"empty claims beside ready entries", Facts{Lags: true, Ready: true, ReadMS: now, ReadyMS: longAgo}, "", NoConsumers},
		{"empty claims beside a due retry", Facts{Pending: true, ReadMS: now, RetryMS: longAgo, AckTimeoutMS: 1000}, "", NoConsumers},
		{"a position in the future", Facts{SkipsUntilMS: now + hour}, "", BeyondEnd},
		{"the time of the position has come", Facts{SkipsUntilMS: justNow}, "", Idle},
		{"a copy of a paused group", Facts{Mirrored: true, Paused: true, Lags: true}, "paused", Standby},
		{"a large batch is acknowledged slowly", Facts{Lags: true, Ready: true, Pending: true, ReadMS: longAgo, ProgressMS: justNow}, "", Working},
		{"a long job within its timeout", Facts{Lags: true, Ready: true, Pending: true, ProgressMS: longAgo, AckTimeoutMS: 2 * hour}, "", Working},
		{"a long backoff", Facts{Pending: true, RetryMS: now + hour}, "", Working},
		{"a retry has just become due", Facts{Pending: true, RetryMS: justNow}, "", Working},
		{"a last delivery", Facts{Pending: true, AckTimeoutMS: hour, SpentMS: now + 1}, "", Working},
		{"only names are left", Facts{Lags: true, Ready: true, ReadMS: longAgo}, "", NoConsumers},
		{"nobody takes the retry of a busy key", Facts{Lags: true, Pending: true, RetryMS: longAgo}, "key-pending", NoConsumers},
		{"a slow rate", Facts{Lags: true, Pending: true, RetryMS: longAgo}, "rate", Held},
		{"a limit with progress", Facts{Lags: true, Pending: true, ProgressMS: justNow}, "max-pending", Held},
		{"a busy key that will time out", Facts{Lags: true, Pending: true, AckTimeoutMS: hour}, "key-pending", Held},
		{"a new partition waits", Facts{Lags: true, Pending: true, ProgressMS: justNow}, "", Held},
		{"others poll beside a dead worker's key", Facts{Lags: true, Pending: true, ReadMS: justNow}, "key-pending", Stalled},
		{"a dead worker has all places", Facts{Lags: true, Ready: true, Pending: true, RetryMS: longAgo}, "max-pending", Stalled},
		{"a dead worker has the last entry", Facts{Pending: true, ProgressMS: longAgo}, "", Stalled},
		{"a spent entry keeps its key", Facts{Lags: true, Pending: true, SpentMS: now}, "key-pending", Spent},
		{"a pause causes losses", Facts{Paused: true, Overtaken: true}, "paused", Paused},
		{"a poison entry", Facts{Lags: true, Pending: true, ProgressMS: now, AckTimeoutMS: 1000, BlockerDeliveries: 5, KeysWait: true, FinishedMS: now}, "key-pending", Stalled},
		{"all workers crash", Facts{Pending: true, ProgressMS: now, AckTimeoutMS: 1000, BlockerDeliveries: 5}, "", Stalled},
		{"one entry is retried beside finished ones", Facts{Pending: true, ProgressMS: now, AckTimeoutMS: 1000, BlockerDeliveries: 5, FinishedMS: now}, "", Working},
		{"a second delivery", Facts{Lags: true, Pending: true, ProgressMS: now, AckTimeoutMS: 1000, BlockerDeliveries: 2}, "key-pending", Held},
		{"other keys move beside a dead worker's", Facts{Lags: true, Ready: true, Pending: true, ProgressMS: now, BlockerMS: longAgo}, "", Stalled},
		{"a misspelled field", Facts{FilterFailed: true}, "", FilterFailing},
		{"a mixed stream", Facts{FilterFailed: true, FilterWorkedMS: longAgo}, "", Idle},
		{"a malformed last entry", Facts{FilterFailed: true, FilterFailedMS: longAgo, FilterWorkedMS: hour}, "", Idle},
		{"the filter has stopped working", Facts{FilterKeepsFailing: true, FilterFailedMS: longAgo, FilterWorkedMS: hour}, "", FilterFailing},
		{"a loss beside a failing filter", Facts{FilterFailedMS: now, MissedMS: now}, "", LosingEntries},
		{"the filter fails on some", Facts{FilterFailedMS: justNow, FilterWorkedMS: now}, "", FilterFailing},
		{"the filter failed once", Facts{FilterFailedMS: longAgo, FilterWorkedMS: longAgo}, "", Idle},
		{"no read since a loss", Facts{Lags: true, Ready: true, Overtaken: true}, "", LosingEntries},
		{"a recent loss", Facts{MissedMS: justNow}, "", LosingEntries},
		{"an old loss", Facts{MissedMS: longAgo}, "", Idle},
	} {
		tc.facts.NowMS = now
		if got := Of(tc.facts, tc.heldBy); got != tc.want {
			t.Errorf("%s: %s, want %s", tc.name, got, tc.want)
		}
	}
}

func TestPartitionWithoutFacts(t *testing.T) {
	sum := Facts{NowMS: now}
	sum.Add(Facts{})
	sum.Add(Facts{NowMS: now})
	if got := Of(sum, ""); got != Unknown {
		t.Errorf("the group is %s", got)
	}
}
