package placement

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"millrace/internal/base/level"
)

// maxEndedSessions bounds the log-outs that a map keeps, because each change of the map writes all of it.
const maxEndedSessions = 1000

// EndedSessions are the sessions of the console that were logged out, in ascending order. A session is named by
// the time of its log-in, in microseconds since the Unix epoch.
//
// A full list drops its oldest session, and then stands for all sessions before its first one too. So no log-out is
// forgotten, and a session ends early only after 1,000 younger ones were logged out.
type EndedSessions []uint64

// Has reports whether the session that began at a time has ended.
func (e EndedSessions) Has(beganUS uint64) bool {
	i, listed := slices.BinarySearch(e, beganUS)
	mayBeDropped := i == 0 && len(e) == maxEndedSessions
	return listed || mayBeDropped
}

func (m *Map) checkSessions() error {
	if len(m.EndedSessions) > 0 && m.Level < level.LogOutsEndSessions {
		return fmt.Errorf("ended sessions at level %d", m.Level)
	}
	for i := 1; i < len(m.EndedSessions); i++ {
		if m.EndedSessions[i] <= m.EndedSessions[i-1] {
			return errors.New("the ended sessions are out of order")
		}
	}
	return nil
}

// append appends the part of a map that has the ended sessions.
//
//	+---+------------------------------+
//	| n | n × time of the log-in in µs |
//	+---+------------------------------+
func (e EndedSessions) append(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(e)))
	for _, beganUS := range e {
		dst = binary.AppendUvarint(dst, beganUS)
	}
	return dst
}

// endedSessions reads what EndedSessions.append wrote.
func (d *decoder) endedSessions() (e EndedSessions) {
	for range d.number("ended sessions", maxEndedSessions) {
		e = append(e, d.number("ended session", anyNumber))
	}
	return e
}

// sessionEnd runs SESSION.END.
func sessionEnd(m *Map, args []string) (*Map, error) {
	beganUS, err := strconv.ParseUint(args[0], 10, 64)
	if err != nil {
		return refuse("%.40q is not the time of a log-in", args[0])
	}
	if m.EndedSessions.Has(beganUS) {
		return m, nil
	}
	m = m.next()
	i, _ := slices.BinarySearch(m.EndedSessions, beganUS)
	ended := slices.Insert(m.EndedSessions, i, beganUS)
	m.EndedSessions = ended[max(0, len(ended)-maxEndedSessions):]
	return m, nil
}
