package feed

import (
	"cmp"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/dump"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// The receiving end of a mirror has two problems. Clients must not write to a copy, or it would differ from its source. And a
// write of the mirror may arrive twice, or late: after a change of leader, or after the copy was promoted for clients to use.
//
// So each shard stores the definitions of all mirrors, and RefuseMirrored refuses writes to their keys. The mirror
// sends ordinary commands, but begins each call with the guard _MIRRORED. The guard compares the mirror's epoch and the
// stream's last ID with those that the sender expects. If both match, it sets Tx.Mirroring for the rest of the call.
// Otherwise the rest is not run. For example, a mirror with the epoch 77 has copied s up to 5-0:
//
//	call                                       result
//	XADD s * f v, from a client                refused with MIRRORED
//	_MIRRORED s 77 5-0 0, XADD s 6-0 f v       adds 6-0
//	the same call again                        nothing, because the last ID is now 6-0
//	_MIRROR m promoted                         the shard now takes writes of clients
//	_MIRRORED s 77 6-0 0, XADD s 7-0 f v       nothing, because the mirror no longer follows
//	XADD s * f v, from a client                adds an entry

// RefuseMirrored returns the refusal of a command that would write to a name of a mirror, or nil.
func RefuseMirrored(tx *store.Tx, c *keyspace.Command, argv [][]byte) *resp.Value {
	if tx.Mirroring || !c.Is(command.Write) || c.Is(command.Guard) {
		return nil
	}
	switch c.Name {
	case "_xstep", "_xapply", "_xtake", "_xhanded", "_xearliest", "_xcleared", "_xtold", "_xcapped", "_xwant", "_xallow", "_xallowed": // an intent that has begun must end
		return nil
	case "xreadgroup", "xautoclaim", "_xretake": // but not XCLAIM, by which a worker keeps its job
		if refusal := refuseDraining(tx, c, argv); refusal != nil {
			return refusal
		}
	}
	if c.Name == "xsched|cancel" && tx.Level >= level.CancelsUnderMirrors { // the stream's own delayed entries may be in the mirror's way
		if h, _ := tx.LoadHead(argv[2]); h == nil || !h.Carried { // XSCHED meets the same error
			return nil
		}
	}
	if c.Group == keyspace.ScriptGroup { // the commands of a script come here one by one
		return nil
	}
	if c.Name == "_flush" && slices.ContainsFunc(tx.State.Mirrors, protocol.Mirror.Holds) {
		return &errFlushMirrored
	}
	for _, i := range c.KeyIndexes(argv) {
		m := mirrorOfKey(tx, c, argv[i])
		if m != nil && c.Name == "del" { // a value of another type is in the mirror's way
			if h, _ := tx.LoadHead(argv[i]); h == nil || h.Type != keyspace.TypeStream { // DEL meets the same error
				continue
			}
		}
		if m != nil {
			return m.RefuseWrite(argv[i])
		}
	}
	return nil
}

// refuseDraining returns the reply to a command that takes jobs from a stream whose mirror drains, or nil. In a script or an EXEC, a
// command that asks only for such jobs finds none, because an error would undo the XACK by which the worker finishes its last one.
func refuseDraining(tx *store.Tx, c *keyspace.Command, argv [][]byte) (refusal *resp.Value) {
	refused := 0
	for _, m := range tx.State.Mirrors {
		if m.State != protocol.MirrorDraining {
			continue
		}
		for _, key := range deliveringKeys(c, argv) {
			if m.Covers(tx.MatchedName(key)) {
				refusal, refused = cmp.Or(refusal, m.RefuseDelivery(key)), refused+1
			}
		}
	}
	findsNone := refusal != nil && tx.Metered() && refused >= len(c.KeyIndexes(argv))
	switch {
	case findsNone && c.Name == "xreadgroup":
		return new(resp.NullArray())
	case findsNone && c.Name == "xautoclaim":
		return new(resp.Array(resp.Bulk([]byte("0-0")), resp.Array(), resp.Array()))
	}
	return refusal
}

// deliveringKeys returns the streams from which an XAUTOCLAIM, its _XRETAKE or an XREADGROUP takes jobs. With an ID other
// than ">", a worker reads only the jobs that it has already.
func deliveringKeys(c *keyspace.Command, argv [][]byte) (keys [][]byte) {
	if c.Name == "_xretake" && string(argv[4]) == protocol.SurveyHistory {
		return nil
	}
	if c.Name != "xreadgroup" {
		return argv[1:2]
	}
	read, refusal := command.ParseRead(argv, true)
	if refusal != nil { // XREADGROUP meets the same error
		return nil
	}
	for i, key := range read.Keys {
		if _, fresh := protocol.GroupReadID(read.IDs[i]); fresh {
			keys = append(keys, key)
		}
	}
	return keys
}

// mirrorOfKey is Tx.MirrorOf for a key of a command. An internal command may be about to create a partition, which
// then counts under its root's name already.
func mirrorOfKey(tx *store.Tx, c *keyspace.Command, name []byte) *protocol.Mirror {
	root, p, ok := partition.ParseName(name)
	if ok && p != partition.OriginNumber && c.Is(command.Internal) && tx.Level >= level.MirrorsCarryPartitions {
		if h, err := tx.LoadHead(name); err == nil && h == nil {
			name = root
		}
	}
	return tx.MirrorOf(name)
}

var errFlushMirrored = resp.Err("MIRRORED some keys are written by a mirror; promote it first")

// RefuseFlush returns the refusal of a FLUSHDB that would remove some keys, or nil. With all, it removes every key.
func RefuseFlush(tx *store.Tx, names [][]byte, all bool) *resp.Value {
	mirrored := func(name []byte) bool { return tx.MirrorOf(name) != nil }
	if all && slices.ContainsFunc(tx.State.Mirrors, protocol.Mirror.Holds) || slices.ContainsFunc(names, mirrored) {
		return &errFlushMirrored
	}
	return nil
}

// _MIRRORED key epoch last number: lets the other commands of its call write to a mirrored stream, which it creates if needed.
// It answers null, and they are not run, unless the mirror follows and the stream has this last ID. A number above 0 becomes the
// stream's origin.
var mirroredCmd = keyspace.Command{
	Name: "_mirrored", Arity: 5, Flags: command.Write | command.Internal | command.Guard, Group: "server",
	Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Summary: "Decides whether a write of a mirror is run.",
	Work:    keyspace.ValueWork,
	Run:     store.WithTx(runMirrored),
}

func runMirrored(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	if tx.State.Sys.Partitioned {
		if h, err := tx.LoadHead(argv[1]); err != nil || h != nil && h.Part != nil {
			return resp.Null(), err
		}
	}
	return admitMirror(tx, argv)
}

// admitMirror is _MIRRORED for any stream.
func admitMirror(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	epoch, _ := keyspace.ParseUnsigned(argv[2])
	last, _ := protocol.ParseID(argv[3], 0)
	number, _ := keyspace.ParseUnsigned(argv[4])
	if m := tx.MirrorOf(argv[1]); m == nil || m.State != protocol.MirrorFollowing || m.Epoch != epoch {
		return resp.Null(), nil
	}
	h, refusal, err := tx.Stream(argv[1])
	if h == nil && refusal == nil && err == nil && last.IsZero() {
		h, err = tx.CreateStream(argv[1])
	}
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case h == nil || h.Last != last:
		return resp.Null(), nil
	case number != 0:
		h.SetOrigin(protocol.Origin{Epoch: epoch, Number: number})
		tx.Dirty(h)
	}
	tx.Mirroring = true
	if tx.Level >= level.CopiesDeferPolicies {
		err = deferPolicies(tx, h)
	}
	return resp.OK, err
}

// deferPolicies prepares h for entries of a mirror, to which the rules of h apply only after the promotion.
func deferPolicies(tx *store.Tx, h *store.Head) error {
	if p := h.Policy; p != nil && len(p.Ages.Marks) > 2*store.AgeParts { // no trim drops them meanwhile
		maxAgeMS, _ := p.MaxAgeMS.Get()
		ageMS, _, err := retention.ApparentAge(tx, int64(maxAgeMS))
		if err != nil {
			return err
		}
		p.Ages.Keep(tx.NowMS - ageMS)
		tx.Dirty(h)
	}
	if h.Compaction.Field == "" {
		return nil
	}
	return tx.Wake(h, tx.NowMS+store.MirroredPauseMS) // to compact the new entries then
}

// mirroredStream returns the stream that the guard of the call has admitted.
func mirroredStream(tx *store.Tx, name []byte) (*store.Head, *resp.Value, error) {
	if tx.Level < level.MirrorsCarryState {
		return nil, &dump.ErrAdoptLevel, nil
	}
	h, refusal, err := tx.Stream(name)
	if err == nil && refusal == nil && (!tx.Mirroring || h == nil || h.IsRoot() || h.Origin.Epoch == 0) {
		refusal = &errStateUnguarded
	}
	return h, refusal, err
}
