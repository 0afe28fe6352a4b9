package streams

import (
	"millrace/internal/format/groupstate"
	"millrace/internal/state/keyspace"
)

// censusActive bounds the consumers whose times the census reads in a group. If only others work, it still sees the group move.
const censusActive = 32

// facts returns the facts from which the state of g follows. lag and heldBy are those in its row.
func (c *censusWalk) facts(h *Head, g *group, lag int64, heldBy string) (groupstate.Facts, error) {
	lags := lag != 0
	free := heldBy == "" || heldBy == HeldByNothing
	missedSinceMove := g.misses.kept && g.missesNow(h).missed > g.misses.missed
	f := groupstate.Facts{
		NowMS:        c.tx.NowMS,
		Paused:       g.paused(),
		CountsMisses: g.misses.kept,
		Pending:      g.pending > 0,
		Lags:         lags,
		Ready:        lags && free && !g.withholds(),
		Overtaken:    lags && missedSinceMove,
	}
	if err := c.addPolicy(&f, h, g); err != nil {
		return f, err
	}
	hasWork := f.Lags || f.Pending
	if !hasWork || g.consumers == 0 {
		return f, nil
	}
	err := c.addActivity(&f, h, g)
	return f, err
}

// addPolicy adds the facts about the filter and the retries of g.
func (c *censusWalk) addPolicy(f *groupstate.Facts, h *Head, g *group) (err error) {
	p := g.retry
	if p == nil {
		return nil
	}
	f.AckTimeoutMS = int64(p.ackTimeoutMS)
	f.FilterFailedMS = int64(p.filtered.failedMS)
	f.FilterWorkedMS = int64(p.filtered.workedMS)
	if !p.on() || g.pending == 0 {
		return nil
	}
	c.work += 2
	f.RetryMS, err = c.tx.firstTurn(h, g, p.from, finalPlaces)
	makesLetters := p.deadLetter != "" && p.stuckMS == 0
	if err != nil || makesLetters {
		return err
	}
	f.SpentMS, err = c.tx.firstTurn(h, g, p.finalFrom, keptPlaces)
	return err
}

// addActivity adds the last read and the last delivery among the newest consumers of g.
func (c *censusWalk) addActivity(f *groupstate.Facts, h *Head, g *group) error {
	var firstCID uint64
	if g.consumers > censusActive {
		firstCID = g.nextCID - censusActive
	}
	lo := appendConsumerKey(nil, h.Prefix, g.gid, firstCID)
	hi := keyspace.After(appendGIDKey(nil, h.Prefix, kindConsumer, g.gid))
	return c.tx.scanHot(lo, hi, func(_, value []byte) (bool, error) {
		member, err := decodeConsumer(value)
		if err != nil {
			return false, err
		}
		c.read(member.name)
		f.ReadMS = max(f.ReadMS, member.seenMS)
		f.ProgressMS = max(f.ProgressMS, member.activeMS)
		return true, nil
	})
}
