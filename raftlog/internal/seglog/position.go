package seglog

import "millrace/internal/format/logpos"

// recordsAt returns the Records of a position: the segment's number in the high bits, and the end of a
// record in the low ones. Only the last record of a segment can end beyond MaxSegmentBytes, so the cap keeps the order.
func recordsAt(segment uint64, end uint32) uint64 {
	return segment*2*MaxSegmentBytes + uint64(min(end, MaxSegmentBytes))
}

// position returns the position of the files that read has found.
//
// A sealed segment may have been dropped since, so the list does not show where the records ended. But the
// catalog vouches for all sealed segments, and their numbers are at most its serial. So the records
// count as ending where the next segment can begin.
func (r *recovery) position() logpos.Position {
	p := logpos.Position{Commits: r.catalog.durable.Load()}
	switch {
	case r.unsealed != nil:
		p.Records = recordsAt(r.newest.number, r.unsealed.records.end)
	case p.Commits > 0:
		p.Records = recordsAt(p.Commits+1, 0)
	}
	return p
}

// Found returns the position that Open found, before it wrote anything.
func (l *Log) Found() logpos.Position { return l.found }

// Position returns how much is on disk. It includes every sync that anybody has heard of.
func (l *Log) Position() logpos.Position {
	return logpos.Position{Commits: l.catalog.durable.Load(), Records: l.records.Load()}
}
