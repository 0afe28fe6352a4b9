package partitions

import (
	"bytes"
	"fmt"
	"math"
	"slices"

	"millrace/internal/format/database"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/resp"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// notConvertible returns the refusal of a CONVERT for a cause, which is a fact about the stream name.
func notConvertible(name []byte, cause string) *resp.Value {
	return new(resp.Err("ERR CONVERT is not possible, because '" + keyspace.InText(name) + "' " + cause))
}

// A convertee is a stream that a CONVERT changes. head is nil if it does not exist yet.
type convertee struct {
	name []byte
	head *store.Head
	salt uint32 // of its origin
}

// convertibleFamily returns the stream of l and all streams to which its letters lead, or the refusal to convert them. If l has an
// origin, it is that of a mirror's source.
func convertibleFamily(tx *store.Tx, l *partition.Layout) (family []convertee, refusal *resp.Value, err error) {
	family = []convertee{{name: l.Name}}
	templateBytes := 0
	for i := 0; i < len(family); i++ {
		name := family[i].name
		h, err := tx.Head(name)
		if err == nil {
			refusal, err = refuseConvertee(tx, l, name, h)
		}
		if refusal != nil || err != nil {
			return nil, refusal, err
		}
		if family[i].head = h; h == nil {
			continue
		}
		t, err := templateOf(tx, h)
		if err != nil {
			return nil, nil, err
		}
		if templateBytes += len(t.Append(nil)); templateBytes > maxTemplateBytes {
			return nil, notConvertible(l.Name, fmt.Sprintf("has more than %d KiB of group names and options", maxTemplateBytes>>10)), nil
		}
		names, err := DeadLetterNames(tx, h)
		if err != nil {
			return nil, nil, err
		}
		for _, dead := range names {
			switch {
			case l.Origin != nil:
				return nil, notConvertible(name, "is a mirror's copy with DEAD-LETTER"), nil
			case inFamily(family, dead):
				return nil, notConvertible([]byte(dead), "gets dead letters from two streams, or in a circle"), nil
			case len(family) == maxFamily:
				return nil, &errDeadMany, nil
			}
			family = append(family, convertee{name: []byte(dead)})
		}
	}
	if refusal, err = refuseOtherSources(tx, family); refusal == nil && err == nil {
		refusal, err = nameOrigins(tx, family)
	}
	return family, refusal, err
}

func inFamily(family []convertee, name string) bool {
	return slices.ContainsFunc(family, func(m convertee) bool { return string(m.name) == name })
}

// refuseConvertee returns the refusal to convert the value h, which may be nil, along with the stream of l.
func refuseConvertee(tx *store.Tx, l *partition.Layout, name []byte, h *store.Head) (_ *resp.Value, err error) {
	top, forMirror := bytes.Equal(name, l.Name), l.Origin != nil
	cause := ""
	switch mirrored := tx.MirrorOf(name) != nil; {
	case h == nil && top && !forMirror:
		return tx.NamingKey(&errConvertMissing, name), nil
	case h == store.OtherType && top:
		return tx.NamingKey(&keyspace.ErrWrongType, name), nil
	case forMirror && !mirrored:
		return &errConvertRaced, nil
	case database.Of(name) != 0:
		cause = "is in a numbered database"
	case mirrored && !forMirror:
		cause = "is written by a mirror; promote it first"
	case len(name) > partition.MaxNameBytes || kv.Slot(name) != kv.Slot(l.Name):
		cause = "is no name for the dead letters of a partitioned stream"
	case h != nil:
		cause, err = obstacleIn(tx, h, l)
	}
	if cause == "" {
		return nil, err
	}
	return notConvertible(name, cause), err
}

// obstacleIn returns the state of h that a partition of l cannot have, in words for notConvertible, or "".
func obstacleIn(tx *store.Tx, h *store.Head, l *partition.Layout) (string, error) {
	switch given := l.Origin; {
	case h == store.OtherType || h.Part != nil:
		return "is no ordinary stream", nil
	case h.Fence != 0 && given == nil:
		return "has a fence; XFENCE OFF removes it", nil
	case h.ExpireAtMS != 0:
		return "has a time to live; PERSIST removes it", nil
	case h.Compaction.Field != "":
		return "has COMPACT", nil
	case h.Sched.Repeating > 0:
		return "has a repeating entry; XSCHED CANCEL removes it", nil
	case h.GroupCount > protocol.MaxPartitionedGroups:
		return fmt.Sprintf("has more than %d groups", protocol.MaxPartitionedGroups), nil
	case given != nil && (!given.Covers(h.Last.MS, h.Last.Seq) || h.Sched.Last > given.Tickets):
		return "has entries that its source lacks", nil
	}
	all, err := tx.ListGroups(h)
	for _, g := range all {
		switch {
		case len(g.Name) > partition.MaxNameBytes:
			return fmt.Sprintf("has a group whose name is longer than %d bytes", partition.MaxNameBytes), nil
		case g.Fair() && !bytes.Equal(g.OrderedBy(), l.Field):
			return "has the group '" + keyspace.InText(g.Name) + "', which is fair by another field", nil
		case g.Ordered() && !bytes.Equal(g.OrderedBy(), l.Field):
			return "has the group '" + keyspace.InText(g.Name) + "', which is ordered by another field", nil
		case groups.RefuseLimitsOver(tx, g.Limits(), l.Len()) != nil:
			return "has the group '" + keyspace.InText(g.Name) + "', whose MAX-PENDING or RATE is below the number of partitions", nil
		}
	}
	if cutOf(h, all).MS >= math.MaxInt64 || h.Sched.Last > protocol.MaxOriginTickets {
		return "has IDs too great for partitions to follow them", err
	}
	return "", err
}

// maxNeighbourGroups bounds the groups that refuseOtherSources looks at.
const maxNeighbourGroups = 8192

// refuseOtherSources refuses a family that gets letters from a stream outside of it, because these would have nowhere to go. An
// ordinary stream does not know its sources, so it looks among the keys of the slot. Letters of one that it misses stay pending.
func refuseOtherSources(tx *store.Tx, family []convertee) (*resp.Value, error) {
	neighbours, err := keysInSlot(tx, family[0].name)
	if err != nil {
		return nil, err
	}
	left := uint64(maxNeighbourGroups)
	for _, name := range neighbours {
		h, err := tx.LoadHead(name)
		if err != nil {
			return nil, err
		}
		if h == nil || h.Part != nil || h.GroupCount > left || h.Expired(tx.NowMS) || inFamily(family, string(name)) {
			continue
		}
		left -= h.GroupCount
		names, err := DeadLetterNames(tx, h)
		if err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(names, func(dead string) bool { return inFamily(family, dead) }); i >= 0 {
			return notConvertible([]byte(names[i]), "takes the dead letters of '"+keyspace.InText(name)+"'"), nil
		}
	}
	return nil, nil
}

// nameOrigins sets the salts of a family, or refuses it because the name of an origin is taken. The search for the salt is the
// most expensive check, so it comes last.
func nameOrigins(tx *store.Tx, family []convertee) (*resp.Value, error) {
	salt := partition.OriginSalt(family[0].name)
	for i := range family {
		family[i].salt = salt
		name := partition.Name(family[i].name, partition.OriginNumber, salt)
		switch taken, err := tx.Head(name); {
		case err != nil:
			return nil, err
		case taken != nil:
			return new(resp.Err("BUSYKEY the name of the origin is taken: '" + keyspace.InText(name) + "'")), nil
		}
	}
	return nil, nil
}
