package dispatch

import (
	"slices"

	"millrace/internal/protocol/call"
)

// A write that needs cold entries is refused with call.ErrCold once its leader has loaded them. It is sent again at
// once, unless a later write of its lane was done meanwhile. So that this happens to a caller only once for a
// stream, each later write that may need cold entries of the stream goes alone: the jobs behind it wait for its answer.

// maxColdKeys bounds the keys that a Pipeline remembers. From then on, all keys count as cold.
const maxColdKeys = 64

// noteCold remembers the keys of a write that has needed cold entries.
func (p *Pipeline) noteCold(j *Job) {
	if p.d.cfg.ColdKeys == nil {
		return
	}
	if p.coldKeys == nil {
		p.coldKeys = make(map[string]bool)
	}
	for _, key := range p.d.cfg.ColdKeys(j.Cmds) {
		if len(p.coldKeys) < maxColdKeys {
			p.coldKeys[string(key)] = true
		}
	}
}

// goesAlone reports whether no job may be sent behind j before j is answered.
func (p *Pipeline) goesAlone(j *Job) bool {
	return p.coldKeys != nil && j.Kind == call.Write && slices.ContainsFunc(p.d.cfg.ColdKeys(j.Cmds), func(key []byte) bool {
		return len(p.coldKeys) == maxColdKeys || p.coldKeys[string(key)]
	})
}

// A write on a partitioned stream has a part for each partition. If one part were given up while the others are done, the
// client could only be told that the outcome is unknown. So the parts share one place in the order, and cannot overtake
// each other. They travel together, and later jobs wait for their answers.

// AddBeside is Add for a further part of the write that was added last.
func (p *Pipeline) AddBeside(j *Job, arrived int64) {
	p.seq--
	p.Add(j, arrived)
}

// notePart remembers whether j, which is being sent, is a part.
func (l *lane) notePart(j *Job) {
	if isPart := l.p.d.cfg.IsPart; isPart != nil && isPart(j) {
		l.parts = j.seq
	} else {
		l.parts = 0
	}
}

// waitsForParts reports whether the first queued job must wait for the answers to the parts of an earlier write.
func (l *lane) waitsForParts() bool { return l.parts != 0 && l.writes > 0 && l.queue[0].seq != l.parts }
