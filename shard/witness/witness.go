package witness

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"millrace/internal/format/logpos"
)

// maxPast bounds the earlier starts that a node keeps. They add up only while no leader confirms its replicas.
const maxPast = 64

// Cause says how far a node can vouch for the end of its log.
type Cause int

const (
	// Stopped stands for a new node, and for one that was stopped in order.
	Stopped Cause = iota
	// Crashed stands for any other end. A log that has lost its end looks like any log after a crash.
	Crashed
	// Forgot stands for a node that knows that it has lost something.
	Forgot
)

// Doubt is a reason why a leader must confirm each replica of a node. Each start makes one, and so does each
// finding that the node has forgotten something. Doubts are compared by their addresses.
type Doubt struct {
	Cause Cause
	// Running says that the process was rolled back with its memory, so that it may believe that it leads.
	Running bool
}

// Config describes a node at its start.
type Config struct {
	// Stored is what Save was given last, or nil.
	Stored []byte
	// Save replaces the stored bytes durably.
	Save func([]byte) error
	// Cluster is the ID of the node's cluster, or empty for a new node.
	Cluster func() string
	// Found is the position at which this start has found the log. Synced returns the present one.
	Found  logpos.Position
	Synced func() logpos.Position
	// Circle describes the other nodes. If it is nil, the node knows of none.
	Circle func(shard uint32) Circle
	// KeepsStarts reports whether the stored state may have a field that version 1.1 takes for damage. nil: it may not.
	KeepsStarts func() bool
	Logger      *slog.Logger
}

// state is the stored part of a Witness, as JSON.
type state struct {
	Cluster string `json:"cluster"`
	// Past has the starts of this node, the oldest first, each with the position at which the next one found the log.
	// The last one is the present start.
	Past []Mark `json:"starts"`
	// Earlier has the starts before those of Past. Leaders have confirmed the logs since, so only Lacks looks at them.
	Earlier   []Mark          `json:"earlier_starts,omitempty"`
	Stopped   bool            `json:"stopped"` // in order, and without a doubt about the log
	Forgot    string          `json:"forgot,omitempty"`
	Mended    string          `json:"mended,omitempty"`
	MaybeLost string          `json:"maybe_lost,omitempty"`
	Peers     map[string]Mark `json:"peers"`
	// Unheard are the peers that have not spoken since before a vote; see NoteVote.
	Unheard []string `json:"unheard,omitempty"`
	Sum     uint32   `json:"crc32"` // of the JSON in which it is zero
}

func (s state) encode() []byte {
	s.Sum = 0
	b, _ := json.Marshal(s) // it has only numbers and strings
	s.Sum = crc32.ChecksumIEEE(b)
	b, _ = json.Marshal(s)
	return append(b, '\n')
}

// decode returns the stored state, or an empty one if the bytes are missing or damaged.
func decode(stored []byte) (s state) {
	if json.Unmarshal(stored, &s) != nil || !slices.Equal(s.encode(), stored) {
		return state{Peers: map[string]Mark{}}
	}
	return s
}

// HasForgotten reports whether the node with these stored bytes knows that it has lost something.
func HasForgotten(stored []byte) bool { return decode(stored).Forgot != "" }

// Witness keeps the past of one node and the marks of its peers. Any goroutine may use it.
type Witness struct {
	cfg   Config
	doubt atomic.Pointer[Doubt] // nil once all replicas are confirmed; changes under mu

	saving sync.Mutex // held while the state is saved, and taken before mu

	mu    sync.Mutex
	state state           // guarded by mu, as all below
	heard map[string]bool // the peers that have spoken since this start
	alarm chan struct{}   // closed and replaced with each doubt of the cause Forgot
	moved bool            // the mark of a peer has changed since the last save
	fresh bool            // something has changed since the last save that should not wait
}

// Start counts a start of the node, and saves that. Stored bytes that are missing or damaged count as a crash.
func Start(cfg Config) (*Witness, error) {
	w := &Witness{cfg: cfg, state: decode(cfg.Stored), heard: map[string]bool{}, alarm: make(chan struct{})}
	s, cluster := &w.state, cfg.Cluster()
	if cluster == "" || s.Cluster != "" && s.Cluster != cluster { // an operator has recovered the node, and chosen its logs
		s.Stopped, s.Forgot, s.MaybeLost, s.Unheard = true, "", "", nil
	}
	switch {
	case s.Forgot != "":
		w.doubt.Store(&Doubt{Cause: Forgot})
	case !s.Stopped:
		w.doubt.Store(&Doubt{Cause: Crashed})
	default:
		w.doubt.Store(&Doubt{Cause: Stopped})
	}
	var run [8]byte
	_, _ = rand.Read(run[:]) // never fails
	now := Mark{Start: 1, Run: binary.BigEndian.Uint64(run[:])}
	if n := len(s.Past); n > 0 {
		s.Past[n-1].Synced, now.Start = cfg.Found, s.Past[n-1].Start+1
	}
	s.Past, s.Stopped = append(s.Past[max(0, len(s.Past)-maxPast):], now), false
	return w, w.save()
}

// Doubt returns the present doubt, or nil if leaders have confirmed all replicas.
func (w *Witness) Doubt() *Doubt { return w.doubt.Load() }

// Report returns what the Witness knows of a Report.
func (w *Witness) Report() Report {
	w.mu.Lock()
	defer w.mu.Unlock()
	d := w.Doubt()
	return Report{Forgot: w.state.Forgot, Mended: w.state.Mended, MaybeLost: w.state.MaybeLost, Unconfirmed: d != nil && d.Cause == Crashed}
}

// Tell returns the message for a peer. Its first message on a connection must go without Own. Otherwise the peer
// would replace the mark that proves a loss before this node has saved the finding.
func (w *Witness) Tell(peer string) Message {
	synced := w.cfg.Synced()
	w.mu.Lock()
	defer w.mu.Unlock()
	own := w.state.Past[len(w.state.Past)-1]
	own.Synced = synced
	return Message{Own: own, Yours: w.state.Peers[peer]}
}

// Hear takes the message of a peer. It waits for the disk only if the message shows that this node has forgotten something.
func (w *Witness) Hear(peer string, m Message) {
	synced := w.cfg.Synced()
	w.mu.Lock()
	s := &w.state
	if old := s.Peers[peer]; m.Own.Start != 0 && m.Own != old {
		s.Peers[peer], w.moved, w.fresh = m.Own, true, w.fresh || m.Own.Run != old.Run
	}
	late := slices.Contains(s.Unheard, peer)
	s.Unheard, w.heard[peer] = slices.DeleteFunc(s.Unheard, func(p string) bool { return p == peer }), true
	why, running := s.admit(m.Yours, synced)
	if why == "" {
		w.mu.Unlock()
		return
	}
	w.noteForgotAndUnlock(fmt.Sprintf("node %.8s remembers %s", peer, why), running)
	if late {
		w.NoteMaybeLost("it voted before it learned that it had lost the end of its log")
	}
}

// admit returns why a mark is not in the past of this node, or "" if it is. It then adds the mark to the past, so
// that the peer's next message is no new finding. running reports that the mark is of the present start.
func (s *state) admit(m Mark, synced logpos.Position) (why string, running bool) {
	now := &s.Past[len(s.Past)-1]
	i := slices.IndexFunc(s.Past, func(p Mark) bool { return p.Run == m.Run })
	switch {
	case m.Start < s.Past[0].Start:
	case i < 0:
		now.Start = max(now.Start, m.Start+1) // so that the lost starts are older than this one, for all peers
		s.Past = slices.Insert(s.Past, len(s.Past)-1, m)
		return "a start of which this directory knows nothing", false
	case !s.Past[i].Synced.Covers(m.Synced) && (m.Run != now.Run || !synced.Covers(m.Synced)):
		s.Past[i].Synced = m.Synced
		return "a longer log than this directory has", m.Run == now.Run
	}
	return "", false
}

// Lacks reports whether a peer's mark of this node is missing from its directory. A mark from before all the starts that the
// node still knows counts as present. Unlike Hear, Lacks changes nothing, because the peer may have known another directory.
func (w *Witness) Lacks(m Mark) bool {
	synced := w.cfg.Synced()
	w.mu.Lock()
	defer w.mu.Unlock()
	starts := slices.Concat(w.state.Earlier, w.state.Past)
	if now := &starts[len(starts)-1]; !now.Synced.Covers(synced) {
		now.Synced = synced
	}
	i := slices.IndexFunc(starts, func(p Mark) bool { return p.Run == m.Run })
	if i < 0 {
		return m.Start >= starts[0].Start
	}
	return !starts[i].Synced.Covers(m.Synced)
}

// Heard reports whether a peer has spoken since this start.
func (w *Witness) Heard(peer string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.heard[peer]
}

// NoteForgot records that the node has lost something, and how it knows.
func (w *Witness) NoteForgot(why string) {
	w.mu.Lock()
	w.noteForgotAndUnlock(why, false)
}

// noteForgotAndUnlock raises the doubt before it releases mu, so that nobody finds a mark admitted without it.
func (w *Witness) noteForgotAndUnlock(why string, running bool) {
	news := w.state.Forgot == "" || running
	if news {
		w.state.Forgot = why
		w.doubt.Store(&Doubt{Forgot, running})
		close(w.alarm)
		w.alarm = make(chan struct{})
	}
	w.mu.Unlock()
	if news {
		w.cfg.Logger.Warn("this node has lost the end of its log", "evidence", why)
		w.saveOrLog()
	}
}

// NoteVote records that a replica has taken part in an election, although no leader had confirmed its log and
// it had not compared the logs of all voters. If a peer that has yet to speak shows that the node has
// forgotten something, that election may have lost writes.
func (w *Witness) NoteVote() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for peer := range w.state.Peers {
		if !w.heard[peer] && !slices.Contains(w.state.Unheard, peer) {
			w.state.Unheard, w.fresh = append(w.state.Unheard, peer), true
		}
	}
}

// NoteMaybeLost records why acknowledged writes may be gone. Only the first reason is kept.
func (w *Witness) NoteMaybeLost(why string) {
	w.mu.Lock()
	known := w.state.MaybeLost != ""
	if !known {
		w.state.MaybeLost = why
	}
	w.mu.Unlock()
	if !known {
		w.cfg.Logger.Error("acknowledged writes may be lost", "reason", why)
		w.saveOrLog()
	}
}

// Confirm ends d, because leaders have confirmed all replicas. It does nothing if there is a newer doubt.
func (w *Witness) Confirm(d *Doubt) {
	w.mu.Lock()
	ended := w.doubt.CompareAndSwap(d, nil)
	if ended {
		w.state.Forgot, w.state.Mended = "", cmp.Or(w.state.Forgot, w.state.Mended)
		if len(w.state.Unheard) == 0 { // whatever earlier starts have lost, the logs are whole again, and no harm was done
			w.state.closePast(w.cfg.KeepsStarts != nil && w.cfg.KeepsStarts())
		}
	}
	w.mu.Unlock()
	if ended && d.Cause == Forgot {
		w.cfg.Logger.Info("the replicas of this node vote as usual again")
		w.saveOrLog()
	}
}

// closePast leaves only the present start in Past. With keep, the others go to Earlier.
func (s *state) closePast(keep bool) {
	last := len(s.Past) - 1
	if keep {
		all := slices.Concat(s.Earlier, s.Past[:last])
		s.Earlier = all[max(0, len(all)-maxPast):]
	}
	s.Past = s.Past[last:]
}

// Flush saves the marks of the peers if one has started anew, and with all also if they have only advanced. It
// drops the marks of nodes that are gone.
func (w *Witness) Flush(all bool, gone func(peer string) bool) {
	w.mu.Lock()
	maps.DeleteFunc(w.state.Peers, func(peer string, _ Mark) bool { return gone(peer) })
	w.state.Unheard = slices.DeleteFunc(w.state.Unheard, gone)
	due := w.fresh || all && w.moved
	w.mu.Unlock()
	if due {
		w.saveOrLog()
	}
}

// Stop records that the node has closed its databases in order. A doubt from a crash stays for the next start.
func (w *Witness) Stop() {
	d := w.Doubt()
	w.mu.Lock()
	w.state.Stopped, w.state.Mended, w.state.MaybeLost = d == nil || d.Cause == Stopped, "", ""
	w.mu.Unlock()
	w.saveOrLog()
}

// saveOrLog saves the state. A failure does not end the node, because a full disk is the likely cause. The next Flush tries again.
func (w *Witness) saveOrLog() {
	if err := w.save(); err != nil {
		w.cfg.Logger.Warn("the marks of this node and its peers were not saved", "error", err)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.moved = true
	}
}

func (w *Witness) save() error {
	w.saving.Lock()
	defer w.saving.Unlock()
	cluster := w.cfg.Cluster()
	w.mu.Lock()
	w.state.Cluster, w.moved, w.fresh = cluster, false, false
	b := w.state.encode()
	w.mu.Unlock()
	return w.cfg.Save(b)
}
