package partitions

import (
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// _XREADY, with the words of an XREADGROUP: answers 1 for each stream from which that command would get something, otherwise 0.
// So a router finds the partitions with entries without a record. From level.NullMeansNothing on, the negative of an [protocol.Outlook]
// stands for 0. From level.LastDeliveryAlone on, [protocol.ReadyWithOwedLast] may stand for 1. With command.ShareSurvey,
// each answer is a [protocol.Standing].
var xready = keyspace.Command{
	Name: "_xready", Arity: -7, Flags: command.ReadOnly | command.MovableKeys | command.Internal,
	Keys: groups.XReadGroup.Keys, Group: "stream", Level: level.PartitionedStreams,
	Summary:    "Tells which streams have entries for a group.",
	Complexity: "O(K) for K streams.",
	Run:        store.WithTx(runXReady),
}

func runXReady(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := command.ParseRead(argv, true)
	if refusal != nil {
		return *refusal, nil
	}
	reads, refusal, err := groups.PrepareReads(tx, &a)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if a.Share == command.ShareSurvey {
		return groups.SurveyStandings(tx, &a, reads)
	}
	answers := make([]resp.Value, len(a.Keys))
	for i := range answers {
		one := a
		one.Keys, one.IDs = a.Keys[i:i+1], a.IDs[i:i+1]
		ready, err := groups.ReadyXReadGroup(tx, &one)
		if err != nil {
			return resp.Value{}, err
		}
		if ready {
			owed, err := groups.OwesLast(tx, &reads[i], protocol.Isolation{})
			if err != nil {
				return resp.Value{}, err
			}
			if answers[i] = resp.Int(1); owed {
				answers[i] = resp.Int(protocol.ReadyWithOwedLast)
			}
			continue
		}
		o, err := outlookOf(tx, &reads[i])
		if err != nil {
			return resp.Value{}, err
		}
		answers[i] = resp.Int(-int64(o))
	}
	return resp.Array(answers...), nil
}

// outlookOf tells why r would get nothing from its stream, and whether that is about to change.
func outlookOf(tx *store.Tx, r *groups.StreamRead) (o protocol.Outlook, err error) {
	h, g := r.H, r.G
	if tx.Level < level.NullMeansNothing || !h.IsPartition() || g.Paused() {
		return 0, nil
	}
	if g.Wait.Since != 0 && (r.HasNew() || g.Parked() > 0) {
		o |= protocol.Withheld
	}
	asked := false
	if tx.HasAllowances(h, g) {
		asked = groups.AwaitsAllowance(tx, g)
		retries, err := groups.CountDueRetries(tx, h, g)
		if err != nil {
			return 0, err
		}
		if retries+groups.CountFresh(g, h) > 0 || groups.ClaimWaits(tx, g) {
			o |= protocol.Withheld | protocol.Limited
		}
	}
	passed, reached, err := cutsPassed(tx, h, g)
	if asked || h.Part.Family.Telling > 0 || g.Wait.Relay.Released || passed > 0 || mustRelay(tx, g, reached) {
		o |= protocol.Moving
	}
	return o, err
}
