package stop

import (
	"testing"

	"millrace/router/room"
)

func TestDecide(t *testing.T) {
	var (
		pop          = room.Taking{HandsOut: true}
		popAndPush   = room.Taking{HandsOut: true, Keeps: true}
		rangeAndTrim = room.Taking{ReadsAndRemoves: true}
		script       = room.Taking{Script: true}
		afterRead    = Batch{Begun: true}
		afterWrite   = Batch{Begun: true, Wrote: true}
	)
	cases := map[Moment][]struct {
		what string
		f    Facts
		want Verdict
	}{
		Arrives: {
			{"a pop before the stop", Facts{Taking: pop}, Verdict{"serving", Serve}},
			{"a pop", Facts{Stage: StopsTaking, Taking: pop}, Verdict{"take", Close}},
			{"a pop before an XADD", Facts{Stage: StopsTaking, Taking: pop, More: true}, Verdict{"take", Close}},
			{"a pop behind an XADD", Facts{Stage: StopsTaking, Taking: pop, MayBeEmpty: true, Batch: afterWrite}, Verdict{"take-in-batch", Empty}},
			{"SPOP and DEL in a transaction", Facts{Stage: StopsTaking, Taking: pop, Batch: afterRead}, Verdict{"take", Close}},
			{"a DEL behind an emptied pop", Facts{Stage: StopsTaking, MayDropWithheld: true, Batch: afterWrite}, Verdict{"would-drop-jobs", Reject}},
			{"even if it could be moved", Facts{Stage: Closing, MayDropWithheld: true, Client: Routes, LedElsewhere: true}, Verdict{"would-drop-jobs", Reject}},
			{"a pop in a late packet", Facts{Stage: StopsTaking, Taking: pop, MayBeEmpty: true, MayContinue: true}, Verdict{"take-in-batch", Empty}},
			{"a pipelined transaction that pops and pushes", Facts{Stage: Closing, Taking: popAndPush, MayBeEmpty: true, Batch: afterRead}, Verdict{"take-in-batch", Empty}},
			{"the same, command by command", Facts{Stage: Closing, Taking: popAndPush}, Verdict{"other-command", Serve}},
			{"LRANGE with LTRIM", Facts{Stage: StopsTaking, Taking: rangeAndTrim, Batch: afterRead}, Verdict{"take", Close}},
			{"the same behind an XADD", Facts{Stage: StopsTaking, Taking: rangeAndTrim, Batch: afterWrite}, Verdict{"rest-of-written-batch", Serve}},
			{"a script", Facts{Stage: StopsTaking, Taking: script}, Verdict{"script", Try}},
			{"a script behind an XADD", Facts{Stage: StopsTaking, Taking: script, Batch: afterWrite}, Verdict{"script-behind-write", Refuse}},
			{"a script soon after a pipeline", Facts{Stage: StopsTaking, Taking: script, MayContinue: true}, Verdict{"script", Try}},
			{"a pop after a look", Facts{Stage: StopsTaking, Taking: pop, InRound: true}, Verdict{"take-of-poller", Serve}},
			{"a plain client's write", Facts{Stage: Closing, LedElsewhere: true}, Verdict{"other-command", Serve}},

			{"a cluster client", Facts{Stage: StopsTaking, Client: Routes, LedElsewhere: true}, Verdict{"cluster-client", Move}},
			{"the node still leads", Facts{Stage: StopsTaking, Client: Routes}, Verdict{"other-command", Serve}},
			{"its batch has written", Facts{Stage: Closing, Client: Routes, LedElsewhere: true, Batch: afterWrite}, Verdict{"rest-of-written-batch", Serve}},
			{"and was moved", Facts{Stage: Closing, Client: Routes, LedElsewhere: true, Batch: Batch{Wrote: true, Moved: true}}, Verdict{"cluster-client", Move}},
			{"scope node, early", Facts{Stage: StopsTaking, Client: SaidToRoute, LedElsewhere: true}, Verdict{"other-command", Serve}},
			{"scope node, late", Facts{Stage: Closing, Client: SaidToRoute, LedElsewhere: true}, Verdict{"declared-cluster-client", Move}},

			{"go-redis, early", Facts{Stage: StopsTaking, Client: GoRedis, LedElsewhere: true, More: true}, Verdict{"other-command", Serve}},
			{"go-redis, late", Facts{Stage: Closing, Client: GoRedis, LedElsewhere: true}, Verdict{"go-redis", Repeat}},
			{"its next command", Facts{Stage: Closing, Client: GoRedis, Batch: Batch{Refused: true}}, Verdict{"rest-of-repeated-batch", Repeat}},
			{"go-redis within a batch", Facts{Stage: Closing, Client: GoRedis, LedElsewhere: true, Batch: afterRead}, Verdict{"other-command", Serve}},
			{"a plain TxPipeline", Facts{Stage: Closing, Client: GoRedis, LedElsewhere: true, InTransaction: true}, Verdict{"other-command", Serve}},
			{"a cluster's Pipeline", Facts{Stage: StopsTaking, Client: GoRedisCluster, LedElsewhere: true, More: true}, Verdict{"go-redis", Repeat}},
			{"a cluster's TxPipeline", Facts{Stage: StopsTaking, Client: GoRedisCluster, LedElsewhere: true, InTransaction: true}, Verdict{"go-redis-transaction", Move}},
			{"its next one", Facts{Stage: Closing, Client: GoRedisCluster, LedElsewhere: true, InTransaction: true, WasMoved: true}, Verdict{"other-command", Serve}},
		},
		Replies: {
			{"before the stop", Facts{BeginsRound: true}, Verdict{"serving", Stay}},
			{"an early write", Facts{Stage: StopsTaking, Batch: afterWrite}, Verdict{"may-keep-job", Stay}},
			{"a late write", Facts{Stage: Closing, Batch: afterWrite}, Verdict{"closing", Close}},
			{"within a pipeline", Facts{Stage: Overdue, More: true}, Verdict{"batch-goes-on", Stay}},
			{"QUEUED", Facts{Stage: Closing, InTransaction: true}, Verdict{"in-transaction", Stay}},
			{"ZREM", Facts{Stage: Closing, Batch: Batch{GaveJob: true}}, Verdict{"may-have-job", Stay}},
			{"after MOVED", Facts{Stage: Closing, WasMoved: true}, Verdict{"reloads-slots", Stay}},
			{"SENTINEL MASTERS", Facts{Stage: Closing, AskedSentinel: true}, Verdict{"finds-master", Stay}},
			{"long after MOVED", Facts{Stage: Overdue, WasMoved: true}, Verdict{"closing", Close}},
			{"a batch with a take", Facts{Stage: StopsTaking, Batch: Batch{Emptied: true}}, Verdict{"got-empty-reply", Close}},
			{"a look", Facts{Stage: StopsTaking, BeginsRound: true}, Verdict{"poller-looks", Close}},
		},
		Waits: {
			{"BLPOP before the stop", Facts{Taking: pop}, Verdict{"serving", Serve}},
			{"BLPOP", Facts{Stage: StopsTaking, Taking: pop}, Verdict{"wait", Close}},
			{"BLOCK 1", Facts{Stage: StopsTaking, Taking: pop, EndsSoon: true}, Verdict{"ends-soon", Serve}},
			{"XREAD, early", Facts{Stage: ClosesSleepers}, Verdict{"reader", Serve}},
			{"XREAD, late", Facts{Stage: Closing}, Verdict{"wait", Close}},
			{"XREAD behind an XADD", Facts{Stage: Closing, Client: Routes, LedElsewhere: true, Batch: afterWrite}, Verdict{"wait-in-batch", Empty}},
			{"a cluster client", Facts{Stage: Closing, Client: Routes, LedElsewhere: true}, Verdict{"cluster-client", Move}},
			{"go-redis", Facts{Stage: Closing, Client: GoRedis, LedElsewhere: true}, Verdict{"go-redis", Repeat}},
		},
		Idles: {
			{"while jobs are kept", Facts{Stage: StopsTaking, Silence: StageTime}, Verdict{"keeping", Stay}},
			{"a subscriber", Facts{Stage: Closing, Subscribes: true}, Verdict{"subscriber", Close}},
			{"a slow batch", Facts{Stage: Overdue, Busy: true, Silence: StageTime}, Verdict{"within-batch", Stay}},
			{"a connection to Sentinel", Facts{Stage: Closing, AskedSentinel: true, Silence: StageTime}, Verdict{"finds-master", Stay}},
			{"the same at the end", Facts{Stage: Overdue, AskedSentinel: true, Silence: StageTime}, Verdict{"long-silent", Close}},
			{"an idle pool", Facts{Stage: ClosesSleepers, Client: Routes, Silence: StageTime}, Verdict{"long-silent", Close}},
			{"a scheduler falls asleep", Facts{Stage: ClosesSleepers, Silence: SilentTime}, Verdict{"just-fallen-asleep", Close}},
			{"it is about to wake", Facts{Stage: ClosesSleepers, Silence: 9 * SilentTime}, Verdict{"may-wake-soon", Stay}},
			{"a cluster client pauses", Facts{Stage: Closing, Client: Routes, Silence: SilentTime}, Verdict{"routes-or-polls", Stay}},
			{"a plain client pauses", Facts{Stage: Closing, Silence: SilentTime}, Verdict{"silent", Close}},
			{"a busy client", Facts{Stage: Closing}, Verdict{"active", Stay}},
			{"it is still there", Facts{Stage: Overdue, Client: Routes}, Verdict{"overdue", Close}},
		},
	}
	for m, clauses := range table {
		tested := make(map[string]bool)
		for _, tc := range cases[Moment(m)] {
			tested[tc.want.Clause] = true
			if got := Decide(Moment(m), tc.f); got != tc.want {
				t.Errorf("moment %d, %s: got %v, want %v", m, tc.what, got, tc.want)
			}
		}
		for _, c := range clauses {
			if !tested[c.name] {
				t.Errorf("moment %d: the clause %s has no case", m, c.name)
			}
		}
	}
}
