package usage

import (
	"bytes"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"millrace/state/script"
)

// Scripts has the figures of the 512 scripts that have cost most since it was made. It implements script.Observer.
// Counting a script that has a place takes no lock.
type Scripts struct {
	began  time.Time
	places [sets][ways]atomic.Pointer[scriptPlace]

	mu      sync.Mutex   // held while a place changes hands
	evicted atomic.Int64 // calls of scripts that have lost their places
}

// scriptPlace has the figures of one script; see script.Counts.
type scriptPlace struct {
	sha       [20]byte
	excerpt   string
	inherited int64 // the weight of the script that had the place before

	calls, units, ns, overBudget, errors atomic.Int64
}

// weight counts the calls too, because a script may cost no unit.
func (p *scriptPlace) weight() int64 { return p.inherited + p.units.Load() + p.calls.Load() }

// Script is a row of Scripts.
type Script struct {
	SHA     [20]byte
	Excerpt string // the beginning of its code, in one line
	script.Counts
}

// NewScripts returns an empty table.
func NewScripts() *Scripts { return &Scripts{began: time.Now()} }

// Now implements script.Observer. It is also the age of s.
func (s *Scripts) Now() int64 { return int64(time.Since(s.began)) }

// Count implements script.Observer.
func (s *Scripts) Count(sha [20]byte, source []byte, c script.Counts) {
	p := s.find(sha)
	if p == nil {
		p = s.admit(sha, source)
	}
	p.calls.Add(c.Calls)
	p.units.Add(c.Units)
	p.ns.Add(c.NS)
	if c.OverBudget > 0 || c.Errors > 0 {
		p.overBudget.Add(c.OverBudget)
		p.errors.Add(c.Errors)
	}
}

// find returns the place of a script, or nil.
func (s *Scripts) find(sha [20]byte) *scriptPlace {
	set := &s.places[sha[0]%sets]
	for i := range set {
		if p := set[i].Load(); p == nil || p.sha == sha { // a set fills from the front
			return p
		}
	}
	return nil
}

// admit gives a script a place.
func (s *Scripts) admit(sha [20]byte, source []byte) *scriptPlace {
	fresh := &scriptPlace{sha: sha, excerpt: excerpt(source)}
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.find(sha); p != nil { // another shard was faster
		return p
	}
	set, least := &s.places[sha[0]%sets], 0
	for i := range set {
		p := set[i].Load()
		if p == nil {
			set[i].Store(fresh)
			return fresh
		}
		if p.weight() < set[least].Load().weight() {
			least = i
		}
	}
	old := set[least].Load()
	fresh.inherited = old.weight()
	set[least].Store(fresh)
	s.evicted.Add(old.calls.Load())
	return fresh
}

// Rows returns the scripts in no order, and the number of calls that they lack, because a script has lost its place.
func (s *Scripts) Rows() (rows []Script, evictedCalls int64) {
	for i := range sets * ways {
		if p := s.places[i/ways][i%ways].Load(); p != nil {
			rows = append(rows, Script{p.sha, p.excerpt, script.Counts{
				Calls: p.calls.Load(), Units: p.units.Load(), NS: p.ns.Load(), OverBudget: p.overBudget.Load(), Errors: p.errors.Load(),
			}})
		}
	}
	return rows, s.evicted.Load()
}

// excerptBytes bounds an excerpt.
const excerptBytes = 160

// excerpt returns the beginning of a script in one line, to be recognized by a person. Comments stay, because the scripts
// of frameworks begin with what they do. Blanks, the signs of comments, rules of dashes and the line of flags go.
func excerpt(source []byte) string {
	source = source[:min(len(source), 16*excerptBytes)]
	if bytes.HasPrefix(source, []byte("#!")) {
		_, source, _ = bytes.Cut(source, []byte("\n"))
	}
	var out []byte
	for word := range bytes.FieldsSeq(source) {
		decoration := len(word) > 1 && len(bytes.Trim(word, "-[]*#")) == 0
		if !decoration {
			out = append(append(out, word...), ' ')
		}
		if len(out) > excerptBytes+1 {
			return strings.ToValidUTF8(string(out[:excerptBytes]), "") + "…"
		}
	}
	return string(bytes.TrimSpace(out))
}
