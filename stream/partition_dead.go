package streams

import (
	"bytes"
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// The dead letters of a partitioned stream go to another one with the same field and salts. So {p7.41}orders and
// {p7.41}{orders}:dead share a slot, and a letter takes one step. Groups and letters name the roots.
//
// The stream whose groups name another is its source. A stream has one source at most, so they form a tree, the family. Its roots share
// a slot, and a SCALE of the top changes all of them. When no group names a stream any more, it keeps its letters and
// becomes the top of a family of its own.

// maxFamily bounds the streams of a family, because a step of a SCALE changes a partition of each in one record.
const maxFamily = 32

var (
	errDeadUnrelated = resp.Err("BUSYKEY DEAD-LETTER must name a new key, or a partitioned stream with the same field and partitions")
	errDeadApart     = resp.Err("BUSYKEY the partitions of this DEAD-LETTER stream are in other slots than those of its source; name a new key")
	errDeadNoOrigin  = resp.Err("BUSYKEY this DEAD-LETTER stream cannot take the letters of entries from before the CONVERT; name a new key")
	errDeadCircle    = resp.Err("ERR DEAD-LETTER must not lead back to a partitioned stream that it comes from")
	errDeadMany      = resp.Err(fmt.Sprintf("ERR DEAD-LETTER links at most %d partitioned streams", maxFamily))
)

// rootName returns the name by which clients know h.
func (h *Head) rootName() []byte {
	if !h.isPartition() {
		return h.Name
	}
	return partition.RootOf(h.Name)
}

// beside returns the key at which h finds the stream with a name: for a partition, that with the same tag.
func (h *Head) beside(name string) []byte {
	return append(bytes.Clone(h.Name[:len(h.Name)-len(h.rootName())]), name...)
}

// sendsLettersTo reports whether to, which may be nil, is of the kind that takes the letters of h.
func (h *Head) sendsLettersTo(to *Head) bool {
	if h.isPartition() {
		return to.isPartition() && to.part.phase != phaseClosed
	}
	return to == nil || to.part == nil
}

// sameSpread reports whether each key has the same tag in both layouts.
func sameSpread(a, b *partition.Layout) bool {
	return bytes.Equal(a.Field, b.Field) && slices.Equal(a.Salts, b.Salts)
}

const maxNeighbours = 2000

// neighbours returns the first maxNeighbours keys in the slot of a name.
func (tx *Tx) neighbours(name []byte) (names [][]byte, err error) {
	slot := kv.Slot(name)
	err = tx.EachKey(keyspace.Place(slot)<<keyspace.HashBits, func(p keyspace.Place, other []byte) (bool, error) {
		if p.Slot() == slot {
			names = append(names, bytes.Clone(other))
		}
		return p.Slot() == slot && len(names) < maxNeighbours, nil
	})
	return names, err
}

// alignSalts returns the salts for a CREATE or a SCALE of the stream name, which has the first kept of them already. The router has
// chosen salts by today's shards. But DEAD-LETTER links only streams with the same salts, and a shard may have been split since the other
// one was placed. So the salts of a stream in the same slot go first, above all of one that has taken the letters of this name.
// That one also counts if it has fewer partitions, because it can be scaled.
func (tx *Tx) alignSalts(name, field []byte, salts []uint32, kept int) ([]uint32, error) {
	if tx.Level < level.Four || tx.mirroring {
		return salts, nil
	}
	names, err := tx.neighbours(name)
	if err != nil {
		return nil, err
	}
	for _, other := range names {
		h, err := tx.loadHead(other)
		if err != nil {
			return nil, err
		}
		if !h.isRoot() || h.part.count <= kept || !bytes.Equal(h.part.field, field) {
			continue
		}
		tookLetters, n := h.part.family.source == string(name), min(h.part.count, len(salts))
		if n < len(salts) && !tookLetters {
			continue
		}
		l, err := tx.layout(h)
		if err != nil {
			return nil, err
		}
		if slices.Equal(l.Salts[:kept], salts[:kept]) {
			if salts = slices.Concat(l.Salts[:n], salts[n:]); tookLetters {
				break
			}
		}
	}
	return salts, nil
}

// deadNames returns the names of the streams to which the groups of h send letters.
func (tx *Tx) deadNames(h *Head) (names []string, err error) {
	groups, err := tx.listGroups(h)
	for _, g := range groups {
		if g.retry != nil && g.retry.deadLetter != "" && !slices.Contains(names, g.retry.deadLetter) {
			names = append(names, g.retry.deadLetter)
		}
	}
	return names, err
}

// letterSource returns the root that sends its letters to the root h, or nil.
func (tx *Tx) letterSource(h *Head) (*Head, error) {
	if h.part.family.source == "" {
		return nil, nil
	}
	source, err := tx.head([]byte(h.part.family.source))
	if err != nil || !source.isRoot() {
		return nil, err
	}
	names, err := tx.deadNames(source)
	if err != nil || !slices.Contains(names, string(h.Name)) {
		return nil, err
	}
	return source, nil
}

// setSource notes that a group of source names the root h.
func (tx *Tx) setSource(h, source *Head) {
	h.part.family.source = string(source.Name)
	tx.dirty(h)
}

// familyOf returns the root h, and all roots to which its letters lead.
func (tx *Tx) familyOf(h *Head) ([]*Head, error) {
	family := []*Head{h}
	for i := 0; i < len(family); i++ {
		names, err := tx.deadNames(family[i])
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			dead, err := tx.head([]byte(name))
			if err != nil {
				return nil, err
			}
			if dead.isRoot() && dead.part.family.source == string(family[i].Name) && len(family) < maxFamily && !slices.Contains(family, dead) {
				family = append(family, dead)
			}
		}
	}
	return family, nil
}

// changeDeadLetter begins an XGROUP CFGSET that sends the letters of the root h to the stream name. A missing stream is created
// first. Meanwhile h takes no other change, and the plan carries the command.
func (tx *Tx) changeDeadLetter(h *Head, l *partition.Layout, words [][]byte, name []byte) (resp.Value, error) {
	_, _, refusal, err := tx.cfgSetTarget(words)
	if refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	if refusal := tx.RefuseMirrored(&xgroupCfgSet, words); refusal != nil {
		return *refusal, nil
	}
	if len(name) > partition.MaxNameBytes {
		return errRootName, nil
	}
	dead, err := tx.head(name)
	if err == nil {
		refusal, err = tx.refuseDeadLetter(h, l, dead)
	}
	if refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	if dead != nil {
		tx.setSource(dead, h)
		again, err := tx.declaresAgain(h, &xgroupCfgSet, words)
		if err != nil {
			return resp.Value{}, err
		}
		if again {
			return tx.answerRepeat(h, l, &xgroupCfgSet, words)
		}
		return tx.spreadCommand(h, l, &xgroupCfgSet, words)
	}
	c := &change{words: words, reply: resp.OK}
	if dead, err = tx.addRoot(c, name, l.Field, l.Salts); err != nil {
		return resp.Value{}, err
	}
	tx.setSource(dead, h)
	if err := tx.addEmptyOrigin(dead, c.layout(), h); err != nil {
		return resp.Value{}, err
	}
	tx.setPhase(h, phaseChanging)
	return tx.beginStep(c, stepCreate, nil)
}

// refuseDeadLetter returns the refusal to send the letters of h to dead, which is nil if it is to be created.
func (tx *Tx) refuseDeadLetter(h *Head, l *partition.Layout, dead *Head) (*resp.Value, error) {
	if dead == nil {
		return tx.refuseLink(h, []*Head{nil})
	}
	if !dead.isRoot() {
		return &errDeadUnrelated, nil
	}
	theirs, err := tx.layout(dead)
	if err != nil {
		return nil, err
	}
	source, err := tx.letterSource(dead)
	switch {
	case err != nil || source == h:
		return nil, err
	case dead.part.phase != phaseReady:
		return new(changeRedirect(l, true)), nil
	case tx.Level >= level.Four && l.Len() == theirs.Len() && bytes.Equal(l.Field, theirs.Field) && !sameSpread(l, theirs):
		return &errDeadApart, nil
	case tx.Level >= level.Four && l.Len() != theirs.Len() && bytes.Equal(l.Field, theirs.Field) && source == nil:
		return new(resp.Err(fmt.Sprintf("BUSYKEY this DEAD-LETTER stream has %d partitions, and its source has %d; "+
			"make them equal with XPART SCALE, or name a new key", theirs.Len(), l.Len()))), nil
	case !sameSpread(l, theirs):
		return &errDeadUnrelated, nil
	case source == nil && l.HasOrigin() && !theirs.HasOrigin():
		return &errDeadNoOrigin, nil
	case source != nil:
		return new(resp.Err("BUSYKEY this DEAD-LETTER stream takes the letters of '" + keyspace.InText(source.Name) + "'; each partitioned stream needs its own")), nil
	}
	joining, err := tx.familyOf(dead)
	if err != nil {
		return nil, err
	}
	return tx.refuseLink(h, joining)
}

// refuseLink returns the refusal to add some roots to the family of h, or nil.
func (tx *Tx) refuseLink(h *Head, joining []*Head) (*resp.Value, error) {
	if slices.Contains(joining, h) {
		return &errDeadCircle, nil
	}
	top := h
	for range maxFamily {
		source, err := tx.letterSource(top)
		if err != nil {
			return nil, err
		}
		if source == nil {
			break
		}
		top = source
	}
	family, err := tx.familyOf(top)
	if err != nil {
		return nil, err
	}
	// A stream that is being created for another member is not counted yet.
	if slices.ContainsFunc(family, func(o *Head) bool { return o.part.phase != phaseReady }) {
		return new(changeRedirect(&partition.Layout{Name: h.Name}, true)), nil
	}
	if len(family)+len(joining) > maxFamily {
		return &errDeadMany, nil
	}
	return nil, nil
}

// waitingSource returns the root whose XGROUP CFGSET waits for the stream that c creates, or nil.
func (tx *Tx) waitingSource(c *change) (*Head, error) {
	if len(c.words) < 3 {
		return nil, nil
	}
	h, err := tx.head(c.words[2])
	if err != nil || !h.isRoot() || h.part.phase != phaseChanging {
		return nil, err
	}
	return h, nil
}

// resumeSource lets that root take changes again, because the stream could not be created.
func (tx *Tx) resumeSource(c *change) error {
	h, err := tx.waitingSource(c)
	if h != nil {
		tx.endChange(h)
	}
	return err
}

// nameDeadLetter runs the XGROUP CFGSET for which c has created a stream.
func (tx *Tx) nameDeadLetter(c *change) (resp.Value, error) {
	h, err := tx.waitingSource(c)
	if h == nil {
		return command.ErrSyntax, err
	}
	tx.endChange(h)
	cmd, _, refusal := tx.changeCommand(h.Name, c.words)
	l, err := tx.layout(h)
	if refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	return tx.spreadCommand(h, l, cmd, c.words)
}
