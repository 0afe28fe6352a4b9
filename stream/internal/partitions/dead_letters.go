package partitions

import (
	"bytes"
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/store"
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

// DeadLetterNames returns the names of the streams to which the groups of h send letters.
func DeadLetterNames(tx *store.Tx, h *store.Head) (names []string, err error) {
	groups, err := tx.ListGroups(h)
	for _, g := range groups {
		if g.Retry != nil && g.Retry.DeadLetter != "" && !slices.Contains(names, g.Retry.DeadLetter) {
			names = append(names, g.Retry.DeadLetter)
		}
	}
	return names, err
}

// DeadLetterSource returns the root that sends its letters to the root h, or nil.
func DeadLetterSource(tx *store.Tx, h *store.Head) (*store.Head, error) {
	if h.Part.Family.Source == "" {
		return nil, nil
	}
	source, err := tx.Head([]byte(h.Part.Family.Source))
	if err != nil || !source.IsRoot() {
		return nil, err
	}
	names, err := DeadLetterNames(tx, source)
	if err != nil || !slices.Contains(names, string(h.Name)) {
		return nil, err
	}
	return source, nil
}

// setSource notes that a group of source names the root h.
func setSource(tx *store.Tx, h, source *store.Head) {
	h.Part.Family.Source = string(source.Name)
	tx.Dirty(h)
}

// familyOf returns the root h, and all roots to which its letters lead.
func familyOf(tx *store.Tx, h *store.Head) ([]*store.Head, error) {
	family := []*store.Head{h}
	for i := 0; i < len(family); i++ {
		names, err := DeadLetterNames(tx, family[i])
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			dead, err := tx.Head([]byte(name))
			if err != nil {
				return nil, err
			}
			if dead.IsRoot() && dead.Part.Family.Source == string(family[i].Name) && len(family) < maxFamily && !slices.Contains(family, dead) {
				family = append(family, dead)
			}
		}
	}
	return family, nil
}

// changeDeadLetter begins an XGROUP CFGSET that sends the letters of the root h to the stream name. A missing stream is created
// first. Meanwhile h takes no other change, and the plan carries the command.
func changeDeadLetter(tx *store.Tx, h *store.Head, l *partition.Layout, words [][]byte, name []byte) (resp.Value, error) {
	_, _, refusal, err := groups.CfgSetTarget(tx, words)
	if refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	if refusal := refuseMirroredLink(tx, words); refusal != nil {
		return *refusal, nil
	}
	if len(name) > partition.MaxNameBytes {
		return errRootName, nil
	}
	dead, err := tx.Head(name)
	if err == nil {
		refusal, err = refuseDeadLetter(tx, h, l, dead)
	}
	if refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	if dead != nil {
		setSource(tx, dead, h)
		again, err := declaresAgain(tx, h, &groups.XGroupCfgSet, words)
		if err != nil {
			return resp.Value{}, err
		}
		if again {
			return answerRepeat(tx, h, l, &groups.XGroupCfgSet, words)
		}
		return spreadCommand(tx, h, l, &groups.XGroupCfgSet, words)
	}
	c := &change{words: words, reply: resp.OK}
	if dead, err = addRoot(tx, c, name, l.Field, l.Salts); err != nil {
		return resp.Value{}, err
	}
	setSource(tx, dead, h)
	if err := addEmptyOrigin(tx, dead, c.layout(), h); err != nil {
		return resp.Value{}, err
	}
	setPhase(tx, h, store.PhaseChanging)
	return beginStep(tx, c, stepCreate, nil)
}

// refuseMirroredLink returns the refusal of a client's XGROUP CFGSET if a mirror writes one of its keys, or nil. The call was checked
// only as an _XCHANGE, whose keys do not include the dead-letter stream.
func refuseMirroredLink(tx *store.Tx, words [][]byte) *resp.Value {
	if tx.Mirroring {
		return nil
	}
	for _, i := range groups.XGroupCfgSet.KeyIndexes(words) {
		if m := tx.MirrorOf(words[i]); m != nil {
			return m.RefuseWrite(words[i])
		}
	}
	return nil
}

// refuseDeadLetter returns the refusal to send the letters of h to dead, which is nil if it is to be created.
func refuseDeadLetter(tx *store.Tx, h *store.Head, l *partition.Layout, dead *store.Head) (*resp.Value, error) {
	if dead == nil {
		return refuseLink(tx, h, []*store.Head{nil})
	}
	if !dead.IsRoot() {
		return &errDeadUnrelated, nil
	}
	theirs, err := tx.LoadLayout(dead)
	if err != nil {
		return nil, err
	}
	source, err := DeadLetterSource(tx, dead)
	switch {
	case err != nil || source == h:
		return nil, err
	case dead.Part.Phase != store.PhaseReady:
		return new(changeRedirect(l, true)), nil
	case tx.Level >= level.DeadLettersAlign && l.Len() == theirs.Len() && bytes.Equal(l.Field, theirs.Field) && !sameSpread(l, theirs):
		return &errDeadApart, nil
	case tx.Level >= level.DeadLettersAlign && l.Len() != theirs.Len() && bytes.Equal(l.Field, theirs.Field) && source == nil:
		return new(resp.Err(fmt.Sprintf("BUSYKEY this DEAD-LETTER stream has %d partitions, and its source has %d; "+
			"make them equal with XPART SCALE, or name a new key", theirs.Len(), l.Len()))), nil
	case !sameSpread(l, theirs):
		return &errDeadUnrelated, nil
	case source == nil && l.HasOrigin() && !theirs.HasOrigin():
		return &errDeadNoOrigin, nil
	case source != nil:
		return new(resp.Err("BUSYKEY this DEAD-LETTER stream takes the letters of '" + keyspace.InText(source.Name) + "'; each partitioned stream needs its own")), nil
	}
	joining, err := familyOf(tx, dead)
	if err != nil {
		return nil, err
	}
	return refuseLink(tx, h, joining)
}

// refuseLink returns the refusal to add some roots to the family of h, or nil.
func refuseLink(tx *store.Tx, h *store.Head, joining []*store.Head) (*resp.Value, error) {
	if slices.Contains(joining, h) {
		return &errDeadCircle, nil
	}
	top := h
	for range maxFamily {
		source, err := DeadLetterSource(tx, top)
		if err != nil {
			return nil, err
		}
		if source == nil {
			break
		}
		top = source
	}
	family, err := familyOf(tx, top)
	if err != nil {
		return nil, err
	}
	// A stream that is being created for another member is not counted yet.
	if slices.ContainsFunc(family, func(o *store.Head) bool { return o.Part.Phase != store.PhaseReady }) {
		return new(changeRedirect(&partition.Layout{Name: h.Name}, true)), nil
	}
	if len(family)+len(joining) > maxFamily {
		return &errDeadMany, nil
	}
	return nil, nil
}

// waitingSource returns the root whose XGROUP CFGSET waits for the stream that c creates, or nil.
func waitingSource(tx *store.Tx, c *change) (*store.Head, error) {
	if len(c.words) < 3 {
		return nil, nil
	}
	h, err := tx.Head(c.words[2])
	if err != nil || !h.IsRoot() || h.Part.Phase != store.PhaseChanging {
		return nil, err
	}
	return h, nil
}

// resumeSource lets that root take changes again, because the stream could not be created.
func resumeSource(tx *store.Tx, c *change) error {
	h, err := waitingSource(tx, c)
	if h != nil {
		endChange(tx, h)
	}
	return err
}

// nameDeadLetter runs the XGROUP CFGSET for which c has created a stream.
func nameDeadLetter(tx *store.Tx, c *change) (resp.Value, error) {
	h, err := waitingSource(tx, c)
	if h == nil {
		return command.ErrSyntax, err
	}
	endChange(tx, h)
	cmd, _, refusal := changeCommand(tx, h.Name, c.words)
	l, err := tx.LoadLayout(h)
	if refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	return spreadCommand(tx, h, l, cmd, c.words)
}
