package groups

import (
	"math"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// XNack is XNACK key group <SILENT | FAIL | FATAL> IDS numids id [id …] [RETRYCOUNT n] [FORCE] [DELAY ms]. It gives
// pending entries back to the group, and answers their number. They stay pending without an
// owner, and XREADGROUP CLAIM delivers them before all others, however short a time they
// have been idle. SILENT subtracts one from the delivery count, FAIL leaves it, and FATAL
// sets it to the greatest number. In a group with a retry policy, DELAY replaces the pause before the next delivery.
var XNack = keyspace.Command{
	Name: "xnack", Arity: -7, Flags: command.Write | command.Fast, Keys: command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Usage:      "key group mode:(SILENT|FAIL|FATAL) IDS ids:(numids:int id...) [RETRYCOUNT count:int] [FORCE] [DELAY delay]",
	Categories: []string{"write", "stream", "fast"}, Since: "8.8.0", Group: "stream",
	Summary:    "Gives pending entries back to their group, which delivers them to the next consumer that claims.",
	Complexity: "O(K) for K IDs.",
	IDs:        protocol.IDsCounted,
	Check:      protocol.Resolver(resolveNack).Check,
	Resolve:    protocol.Resolver(resolveNack).Resolve,
	Work:       keyspace.Work{Fixed: 100, Word: 18},
	Run:        store.WithTx(runXNack),
}

// The refusals of XNACK. Redis adds the code ERR to texts that begin with "ERR " already, so
// it is there twice.
var (
	errNackMode   = resp.Err("ERR ERR mode must be SILENT, FAIL, or FATAL")
	errNackIDs    = resp.Err("ERR ERR syntax error, expected IDS keyword")
	errNackNumIDs = resp.Err("ERR numids must be a positive integer")
	errNackCount  = resp.Err("ERR ERR number of IDs doesn't match numids")
	errNackRetry  = resp.Err("ERR ERR Invalid RETRYCOUNT value, must be >= 0")
)

// The refusals of DELAY.
var (
	errNackDelay  = resp.Err("ERR DELAY must be a duration of at most 7 days")
	errNackPolicy = resp.Err("ERR DELAY needs a group with a retry policy")
)

// nackMode says how the delivery count changes.
type nackMode uint8

const (
	nackSilent nackMode = iota
	nackFail
	nackFatal
)

// nackArgs holds the arguments of XNACK after the group.
type nackArgs struct {
	mode    nackMode
	ids     []streamid.ID
	retries int64 // delivery count to set; negative when it is not given
	delayMS int64 // negative when it is not given
	force   bool
}

// NackDelayIndex returns the index of the last DELAY in an XNACK, which is the one that counts, or zero. No ID or number can be
// mistaken for that word.
func NackDelayIndex(argv [][]byte) int {
	for i := len(argv) - 2; i >= 6; i-- {
		if command.IsWord(argv[i], "DELAY") {
			return i
		}
	}
	return 0
}

// resolveNack makes the value of DELAY plain.
func resolveNack(argv [][]byte) ([][]byte, *resp.Value) {
	if i := NackDelayIndex(argv); i > 0 {
		return protocol.PlainOptions(argv, i, i+2)
	}
	return argv, nil
}

func parseNack(argv [][]byte) (a nackArgs, refusal *resp.Value) {
	switch {
	case command.IsWord(argv[3], "SILENT"):
		a.mode = nackSilent
	case command.IsWord(argv[3], "FAIL"):
		a.mode = nackFail
	case command.IsWord(argv[3], "FATAL"):
		a.mode = nackFatal
	default:
		return a, &errNackMode
	}
	if !command.IsWord(argv[4], "IDS") {
		return a, &errNackIDs
	}
	n, ok := command.ParseInt(argv[5])
	if !ok || n < 1 || n > math.MaxInt32 {
		return a, &errNackNumIDs
	}
	if n > int64(len(argv)-6) {
		return a, &errNackCount
	}
	options := argv[6+n:]
	a.retries, a.delayMS = -1, -1
	for i := 0; i < len(options); i++ {
		switch {
		case command.IsWord(options[i], "RETRYCOUNT") && i+1 < len(options):
			i++
			if a.retries, ok = command.ParseInt(options[i]); !ok || a.retries < 0 {
				return a, &errNackRetry
			}
		case command.IsWord(options[i], "DELAY") && i+1 < len(options):
			i++
			if a.delayMS, ok = protocol.ParseDuration(options[i]); !ok || a.delayMS > protocol.MaxBackoffMS {
				return a, protocol.RefuseValue(errNackDelay, "DELAY", options[i])
			}
		case command.IsWord(options[i], "FORCE"):
			a.force = true
		default:
			e := resp.Err("ERR ERR Unrecognized XNACK option '" + keyspace.InText(options[i]) + "'")
			return a, &e
		}
	}
	a.ids, refusal = protocol.ParseIDs(argv[6 : 6+n])
	return a, refusal
}

func runXNack(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	h, g, refusal, err := Existing(tx, argv[1], argv[2])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	a, refusal := parseNack(argv)
	if refusal != nil {
		return *refusal, nil
	}
	if a.force && g.Ordered() {
		return refuseForce(g), nil
	}
	if a.delayMS >= 0 && !g.Retry.On() {
		return errNackPolicy, nil
	}
	released, err := releaseAll(tx, h, g, &a)
	if err != nil {
		return resp.Value{}, err
	}
	if released > 0 {
		tx.Touch(argv[1]) // a blocked XREADGROUP CLAIM may get a released entry
	}
	return resp.Int(released), nil
}

// releasable is the state of an ID that XNACK names.
type releasable struct {
	p       store.PendingEntry
	pending bool
	exists  bool // whether the stream still has the entry
}

// releaseAll takes the entries of a from their owners, and returns how many there were. It
// looks all IDs up first, in rising order, and then releases them in the order of the
// command, because that is the order in which they can be claimed again.
func releaseAll(tx *store.Tx, h *store.Head, g *store.Group, a *nackArgs) (released int64, err error) {
	found := make([]releasable, len(a.ids))
	same := make([]int, len(a.ids)) // the first index of the same ID
	f, first := retention.NewFinder(tx, h, len(a.ids)), 0
	err = retention.EachRising(a.ids, func(i int, again bool) (err error) {
		if !again {
			first = i
			if found[i], err = findReleasable(f, g, a.ids[i], a.force); err != nil {
				return err
			}
		}
		same[i] = first
		return nil
	})
	if err = f.Close(err); err != nil {
		return 0, err
	}
	for i, id := range a.ids {
		r := &found[same[i]]
		if !r.exists || !r.pending && !a.force {
			continue // a deleted entry cannot be delivered
		}
		if r.p.State == protocol.TurnUnfiltered {
			continue // only a filter may let it go
		}
		if err := release(tx, h, g, id, r, a); err != nil {
			return released, err
		}
		released++
	}
	return released, nil
}

// findReleasable looks up id. force means that it may be released without being pending.
func findReleasable(f *retention.Finder, g *store.Group, id streamid.ID, force bool) (r releasable, err error) {
	r.p, r.pending, err = f.Tx.GetPending(f.H, g, id)
	if err == nil && (r.pending || force) {
		var raw []byte
		raw, r.exists, err = f.Entry(id)
		err = keyspace.FirstError(err, f.Tx.StepRead(len(raw)))
	}
	return r, err
}

// release takes the existing entry id from its owner, and updates r.
func release(tx *store.Tx, h *store.Head, g *store.Group, id streamid.ID, r *releasable, a *nackArgs) error {
	pending := r.pending
	// SILENT takes back a delivery that is under way. Otherwise each repeat would take back one more, or revive a spent entry.
	settled := tx.Level >= level.SilentNacksCountOnce && g.Retry.On() && (r.p.CID == 0 || rulingFor(g.Retry, r.p, tx.NowMS) == rulingSpent)
	r.p.Time, r.pending = g.Released, true
	g.Released++
	tx.ChangedGroup(h, g)
	switch {
	case a.retries >= 0:
		r.p.Deliveries = uint64(a.retries)
	case a.mode == nackFatal:
		r.p.Deliveries = store.MaxDeliveries
	case a.mode == nackSilent && r.p.Deliveries > 0 && !settled:
		r.p.Deliveries--
	}
	pauseMS := uint64(max(a.delayMS, 0))
	if a.delayMS < 0 && a.mode == nackFail && g.Retry != nil {
		pauseMS = g.Retry.PauseMS(r.p.Deliveries)
	}
	r.p.Turn, r.p.CID = g.Retry.Released(r.p, tx.NowMS, pauseMS), 0
	r.p.Delayed = r.p.State == protocol.TurnRetry && a.delayMS > 0 && tx.State.Sys.Reset.Walks()
	if pending {
		return tx.MovePending(h, g, id, nil, r.p)
	}
	return tx.AddPending(h, g, id, nil, r.p)
}
