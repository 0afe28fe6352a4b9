package dispatch

import (
	"slices"

	"millrace/call"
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
