package stream

import (
	"millrace/internal/base/level"
	"millrace/internal/format/remains"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/store"
	"millrace/stream/internal/tier"
	"millrace/stream/streamid"
)

// A purge does now what the background work of a shard would do later, so that deleted data is in no live record; see package remains.
// purge_find.go finds the keys. No command sees a change, except that trims and expiry come a moment earlier.

// purgeable is a keyspace.Value of another type whose metadata can keep deleted data.
type purgeable interface {
	// HasRemains reports whether it does.
	HasRemains(tx *keyspace.Tx) (bool, error)
	// DropRemains drops that data, in a few operations.
	DropRemains(tx *keyspace.Tx) error
}

// keepPurgeable is called after a rename or a copy has given k its name, which a purge that is under way may have passed.
// A stream can have any amount of remains, so it is noted for that purge. Another value drops its remains at once.
func (tx *Tx) keepPurgeable(k *keyspace.Key) error {
	if k.Type == keyspace.TypeStream {
		tx.State.Moves.Add(k.Modified, k.Name)
		return nil
	}
	v, ok := k.Value.(purgeable)
	if !ok || tx.Level < level.Vacuum {
		return nil
	}
	if has, err := v.HasRemains(tx.Keyspace()); !has || err != nil {
		return err
	}
	return v.DropRemains(tx.Keyspace())
}

// _PURGE order name …: see remains.Order.
var purgeCmd = keyspace.Command{
	Name: "_purge", Arity: -3, Flags: command.Write | command.Internal, Group: "server", Level: level.Vacuum,
	Summary: "Drops the deleted data that some keys still store.",
	Work:    keyspace.Work{Fixed: store.DueWork.Fixed, Word: 10},
	Run:     store.WithTx(runPurge),
}

// _PURGEREST: see remains.TidyCommand.
var purgeRestCmd = keyspace.Command{
	Name: "_purgerest", Arity: 1, Flags: command.Write | command.Internal, Group: "server", Level: level.Vacuum,
	Summary: "Drops deleted data that belongs to no key.",
	Work:    keyspace.Work{Fixed: groups.CleanupWork.Fixed + tier.TidyWork.Fixed},
	Run:     store.WithTx(runPurgeRest),
}

func runPurgeRest(tx *store.Tx, _ [][]byte) (resp.Value, error) {
	if tx.Level < level.Vacuum {
		return keyspace.ErrEarly, nil
	}
	if tx.State.Sys.Cleanups > 0 { // their keys have the names of streams and groups
		_, err := groups.Cleanup(tx, nil)
		return resp.Int(1), err
	}
	more, err := tier.Tidy(tx)
	if more {
		return resp.Int(1), err
	}
	return resp.Int(0), err
}

func runPurge(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	if tx.Level < level.Vacuum {
		return keyspace.ErrEarly, nil
	}
	order, malformed := remains.Decode[remains.Order](argv[1])
	if malformed != nil || len(argv)-2 > remains.MaxNames {
		return command.ErrSyntax, nil //nolint:nilerr // every replica refuses it
	}
	tx.NoSpace = order.NoSpace
	p := purge{tx: tx, startMS: min(order.StartMS, tx.NowMS), left: store.DueOfStream, step: remains.Step{Resume: order.Resume}}
	for _, name := range argv[2:] {
		finished, err := p.key(name)
		if err != nil {
			return resp.Value{}, err
		}
		if !finished {
			break
		}
		p.step = remains.Step{Finished: p.step.Finished + 1}
		if p.left <= 0 {
			break
		}
	}
	return remains.Reply(&p.step), nil
}

// purge is one _PURGE. Its methods report whether they have finished.
type purge struct {
	tx      *store.Tx
	startMS int64
	left    int // units, as a duty counts them
	step    remains.Step
}

// key drops remains of a key.
func (p *purge) key(name []byte) (finished bool, err error) {
	tx := p.tx
	p.left--
	if len(name) > keyspace.MaxKeyLen || !tx.HasSlot(kv.Slot(name)) {
		return true, nil
	}
	k, err := tx.LoadKey(name)
	if k == nil {
		return true, err
	}
	if tx.Lapsed(k) {
		p.left -= int(min(k.Value.RecordCount(), keyspace.PointDeleteMax))
		return true, tx.Remove(k)
	}
	if v, ok := k.Value.(purgeable); ok {
		p.left -= store.MinDutyUnits
		return true, v.DropRemains(&tx.Tx)
	}
	h, isStream := k.Value.(*store.Head)
	if !isStream {
		return true, nil
	}
	if p.step.Resume.Number == h.Number { // the other parts were done before
		return p.rewriteBlocks(h)
	}
	p.step.Resume = remains.Resume{}
	if finished, err := p.finishDeletions(h); !finished || err != nil || h.Gone {
		return finished, err
	}
	if finished, err := p.forgetTokens(h); !finished || err != nil {
		return false, err
	}
	if err := tier.HurryRewrite(tx, h, p.startMS); err != nil {
		return false, err
	}
	return p.reclaim(h)
}

// finishDeletions runs the duties of h, if these have entries to delete.
func (p *purge) finishDeletions(h *store.Head) (finished bool, err error) {
	tx := p.tx
	if overdue, err := hasOverdueDeletions(tx, h, p.startMS); !overdue || err != nil {
		return true, err
	}
	if err := tx.Wake(h, tx.NowMS); err != nil {
		return false, err
	}
	length := h.Length
	units, err := work(tx, h, max(p.left, store.MinDutyUnits))
	if err != nil || h.Gone {
		return true, err
	}
	p.left -= units
	if err := tx.EndCommand(); err != nil {
		return false, err
	}
	overdue, err := hasOverdueDeletions(tx, h, p.startMS)
	if overdue && h.HasCold() && h.Length == length {
		p.step.Obstacle = remains.NeedsBucket
	}
	return !overdue, err
}

// forgetTokens forgets the expired idempotent IDs of h. The others must go on stopping duplicates, also of deleted entries.
func (p *purge) forgetTokens(h *store.Head) (finished bool, err error) {
	for {
		expired, err := entries.HasExpiredIIDs(p.tx, h, p.startMS)
		if !expired || err != nil || p.left <= 0 {
			return !expired, err
		}
		before := h.IDMP.IIDs
		if err := entries.SweepIIDs(p.tx, h); err != nil {
			return false, err
		}
		p.left -= 1 + int(min(before-h.IDMP.IIDs, keyspace.PointDeleteMax))
	}
}

// reclaim removes the deleted entries of h. If they are too many for one step, it notes the blocks that rewriteBlocks has to visit.
func (p *purge) reclaim(h *store.Head) (finished bool, err error) {
	tx := p.tx
	if h.Garbage.DueMS == 0 && h.Trimmed.Count == 0 {
		return true, nil
	}
	tx.Dirty(h)
	if err := tx.SetReclaim(h, 0); err != nil {
		return false, err
	}
	units, err := tx.Reclaim(h, max(p.left, store.MinDutyUnits))
	p.left -= units
	switch {
	case err != nil || h.Garbage.DueMS == 0:
		return true, err
	case tx.NoSpace:
		p.step.Obstacle = remains.NeedsRoom
		return false, nil
	}
	p.step.Resume = remains.Resume{Number: h.Number, From: h.Garbage.From, To: h.Garbage.To}
	if h.Length == 0 {
		return false, nil
	}
	return false, tx.RewriteBlockOf(h, h.First)
}

// rewriteBlocks goes on where reclaim has stopped. Tx.Reclaim would not do, because it does not end while deletions keep coming.
func (p *purge) rewriteBlocks(h *store.Head) (finished bool, err error) {
	tx, r := p.tx, &p.step.Resume
	if tx.NoSpace {
		p.step.Obstacle = remains.NeedsRoom
		return false, nil
	}
	if err := tx.Seal(h); err != nil {
		return false, err
	}
	var lasts []streamid.ID
	finished = true
	if from := streamid.Greater(r.From, h.First); h.Length > 0 && !r.To.Less(from) {
		lo, hi := h.IDSpan(store.KindHoles, from, r.To)
		err = tx.Scan(lo, hi, func(key, _ []byte) (bool, error) {
			if p.left <= 0 {
				r.From, finished = store.IDOfKey(key), false
				return false, nil
			}
			lasts = append(lasts, store.IDOfKey(key))
			p.left -= store.RewriteUnits
			return true, nil
		})
	}
	if err != nil {
		return false, err
	}
	for _, last := range lasts {
		if err := tx.RewriteBlockOf(h, last); err != nil {
			return false, err
		}
	}
	if !finished || h.Garbage.DueMS == 0 {
		return finished, nil
	}
	// A trim may have passed blocks with holes since the last step, or ended in one.
	if err := tx.DropTrimmed(h, tx.RangeMin()); err != nil {
		return false, err
	}
	tx.Dirty(h)
	return true, tx.SetReclaim(h, tx.NowMS+store.ReclaimDelayMS+1) // the rest is newer than any horizon so far
}
