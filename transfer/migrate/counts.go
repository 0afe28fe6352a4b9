package migrate

import (
	"millrace/admin"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
)

// fitCounts takes the counters of losses from the parts of the stream key if the target is below feature level 7, which refuses them.
func (im *Import) fitCounts(t *Tally, key string, parts ...*rdb.Stream) error {
	dropped := false
	for _, s := range parts {
		if !protocol.HasCounts(s) || !im.isBelowLevelSeven() {
			continue
		}
		s.Counts, dropped = rdb.Counts{}, true
		for i := range s.Groups {
			s.Groups[i].Counts = rdb.GroupCounts{}
		}
	}
	if !dropped {
		return nil
	}
	return im.leaveOut(t, "a stream's counts of trimmed, missed and keyless entries, which need feature level 7", key)
}

// fitZones takes the names of time zones from the schedules of the stream key if the target is below feature level 7, which refuses them.
func (im *Import) fitZones(t *Tally, key string, s *rdb.Stream) error {
	if !protocol.NamesZones(s) || !im.isBelowLevelSeven() {
		return nil
	}
	protocol.DropZoneNames(s)
	return im.leaveOut(t, "the names of the time zones of schedules, which need feature level 7", key)
}

// isBelowLevelSeven reports whether the target is known to be so.
func (im *Import) isBelowLevelSeven() bool { return admin.Refused(im.refusalOfPieces(), "ERR") }
