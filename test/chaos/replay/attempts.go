package replay

import "millrace/resp"

// A router names each attempt of an XREADGROUP of new entries with the option _ATTEMPT. If it loses the reply, it sends the same
// words as _XRECALL. That answers the entries of the attempt which the consumer still owns. If there are none, it counts as a read
// that has found nothing, the attempt never runs afterwards, and the router may make another.

// withAttempts turns these calls of s into the client's XREADGROUP, in place, and marks those whose replies no client has got. Of an
// attempt with recalls, only the last recall can have answered the client, and only with entries.
func withAttempts(s *Shard) {
	lastRecall, read := map[string]*Call{}, map[string][][]string{}
	for call := range s.calls {
		if words := call.Commands[0]; len(words) > 2 && words[1] == "_ATTEMPT" {
			call.attempt = words[2]
			call.recalls = words[0] == "_XRECALL"
			call.Commands = [][]string{append([]string{"XREADGROUP"}, words[3:]...)}
		}
		if !call.recalls {
			read[call.attempt] = call.Commands
			continue
		}
		lastRecall[call.attempt] = call
		if commands := read[call.attempt]; commands != nil { // the router has written the options anew
			call.Commands = commands
		}
	}
	if len(lastRecall) == 0 {
		return
	}
	var seen attempts
	m := NewModel()
	m.PeakMS = s.ClockMS
	for _, r := range s.Log {
		m.NowMS = max(m.NowMS, r.NowMS)
		for i := range r.Calls {
			call := &r.Calls[i]
			if m.lostCondition(call.Commands) != nil {
				continue
			}
			for _, words := range call.Commands {
				v, _ := seen.do(m, *call, words) // Check reports the error
				last := lastRecall[call.attempt]
				call.unheard = last != nil && (last != call || v.IsNull())
			}
		}
	}
}

// calls iterates over the calls of the log.
func (s *Shard) calls(yield func(*Call) bool) {
	for _, r := range s.Log {
		for i := range r.Calls {
			if !yield(&r.Calls[i]) {
				return
			}
		}
	}
}

// attempts holds the entries of each attempt that has delivered some, and nil for each that was recalled before it did.
type attempts map[string][]resp.Value

// do runs one command of a call in m.
func (a *attempts) do(m *Model, call Call, words []string) (resp.Value, error) {
	if call.attempt == "" {
		return m.Do(words)
	}
	if *a == nil {
		*a = attempts{}
	}
	entries, ended := (*a)[call.attempt]
	switch {
	case call.recalls:
		(*a)[call.attempt] = entries
		return m.recall(words, entries), nil
	case ended:
		return resp.NullArray(), nil
	}
	v, err := m.Do(words)
	if err == nil && len(v.Elems) > 0 {
		(*a)[call.attempt] = v.Elems[0].Elems[1].Elems
	}
	return v, err
}

// recall answers again those entries of the XREADGROUP with these words that are still its consumer's.
func (m *Model) recall(words []string, delivered []resp.Value) resp.Value {
	s := m.streams[words[len(words)-2]]
	g, name := s.groups[words[2]], words[3]
	var entries []resp.Value
	inDoubt := false // a pending entry has gone, so the outcome stays unknown unless another entry is left
	for _, e := range delivered {
		id := parseID(string(e.Elems[0].Str), 0)
		wasClaimed := len(e.Elems) > 2 && (e.Elems[2].Int != 0 || e.Elems[3].Int != 0)
		neverPending := flag(words, "NOACK") && !wasClaimed
		isOwned := g.pel[id] != nil && g.pel[id].name() == name
		switch {
		case !m.isLive(s, id):
			inDoubt = inDoubt || !neverPending
		case neverPending || isOwned:
			entries = append(entries, e)
		}
	}
	if len(entries) > 0 {
		return resp.Array(resp.Array(resp.BulkString(s.name), resp.Array(entries...)))
	}
	if !inDoubt {
		m.attend(g, name)
	}
	return resp.NullArray()
}

// isLive reports whether an entry is in s, and has not ended. One that has ended stays in s until a command deletes it.
func (m *Model) isLive(s *stream, id ID) bool {
	i, ok := s.find(id)
	return ok && !s.entries[i].over(m.NowMS)
}
