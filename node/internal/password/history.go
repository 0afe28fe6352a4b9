package password

import (
	"context"
	"crypto/subtle"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"millrace/internal/base/durable"
	"millrace/internal/base/wake"
	"millrace/internal/protocol/acl"
	"millrace/node/internal/subcommand"
	"millrace/node/placement"
	"millrace/resp"
)

const (
	// passwordsFile is the file of a History in the data directory: a JSON array of its entries, the oldest first.
	//
	//	"SUM"             the node has known this password
	//	"SUM first"       but only as the setting of its first start
	//	"SUM before NEW"  this node has replaced it by the password NEW, which all nodes had as their setting
	//
	// The last two are notes. They hold until the stored password changes. Version 1.1 ignores them.
	passwordsFile = "passwords.json"
	// maxPasswords bounds a History, which then forgets the oldest. The rules of a user have room for fewer.
	maxPasswords = 1024
)

// History has the sums of the passwords that this node has known for the default user, from its setting
// or from the cluster map. A new setting enters it only once it has been valid everywhere, or the stored password has changed
// after it. So a wrong setting leaves no trace when it is taken back. Any goroutine may use it.
type History struct {
	path    string
	given   []string    // the sums of the setting and of its second form; nil: there is no setting
	changed wake.Signal // the rules of the default user are new

	mu      sync.Mutex // guards the rest
	entries []string
	unsaved bool
	version uint64 // of the users in the newest map
	rules   string // of the default user in that map
	// following says that the leader's map was seen. Before that, a change may be older than the setting, because the node catches up.
	following bool
	pending   bool // this node accepts the setting beside the stored password
}

// LoadHistory reads the history in the data directory dir. given is the result of Sums. If it cannot be read, or the node is in no cluster yet, this is a first start.
func LoadHistory(dir string, inCluster bool, given []string) *History {
	path := filepath.Join(dir, passwordsFile)
	h := &History{path: path, given: given, changed: wake.NewSignal(), entries: []string{}}
	b, err := os.ReadFile(path)
	if err == nil && json.Unmarshal(b, &h.entries) == nil && inCluster {
		return h
	}
	h.unsaved = true
	if given != nil {
		h.addLocked(append([]string{given[0] + " first"}, given...))
	}
	return h
}

// DefaultRules returns the rules of the default user, or "" while each node makes that user from its setting.
func DefaultRules(m *placement.Map) string {
	if i := slices.IndexFunc(m.Users, func(u placement.User) bool { return u.Name == acl.Default }); i >= 0 {
		return m.Users[i].Rules
	}
	return ""
}

// passwordsIn returns the sums of the passwords in the rules of a user.
func passwordsIn(rules string) (sums []string) {
	for word := range strings.FieldsSeq(rules) {
		if sum, ok := strings.CutPrefix(word, "#"); ok {
			sums = append(sums, sum)
		}
	}
	return sums
}

// See adds the passwords of a new map. It does not wait for the disk.
func (h *History) See(m *placement.Map) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.seeLocked(m)
}

func (h *History) seeLocked(m *placement.Map) {
	rules := DefaultRules(m)
	if m.UsersVersion < h.version { // this node's map lags behind the leader's
		h.addLocked(passwordsIn(rules))
		h.changed.Send()
		return
	}
	before := h.rules
	h.version, h.rules = m.UsersVersion, rules
	if rules == before {
		return
	}
	if h.following && !slices.Equal(passwordsIn(rules), passwordsIn(before)) { // the setting must not undo this change
		h.dropNotesLocked("")
		h.retireLocked()
	}
	h.addLocked(passwordsIn(rules))
	h.changed.Send()
}

// follow takes the map of the leader, and reports whether it is the first one.
func (h *History) follow(m *placement.Map) (isFirst bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.seeLocked(m)
	isFirst, h.following = !h.following, true
	return isFirst
}

// retire notes that the setting has had its turn, so that it replaces no stored password from now on.
func (h *History) retire() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.retireLocked()
}

func (h *History) retireLocked() {
	h.pending = false
	for _, sum := range h.given {
		h.dropNotesLocked(sum)
	}
	h.addLocked(h.given)
}

// noteReplaced notes that the setting has replaced the passwords with the sums old, so that the operator can take that back.
func (h *History) noteReplaced(old []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, sum := range old {
		h.addLocked([]string{sum + " before " + h.given[0]})
	}
}

// addLocked makes some entries the newest.
func (h *History) addLocked(entries []string) {
	before := len(h.entries)
	h.entries = append(slices.DeleteFunc(h.entries, func(e string) bool { return slices.Contains(entries, e) }), entries...)
	h.unsaved = h.unsaved || len(h.entries) != before
	h.entries = h.entries[max(len(h.entries)-maxPasswords, 0):]
}

// dropNotesLocked drops the notes on a sum, or all notes if sum is empty.
func (h *History) dropNotesLocked(sum string) {
	before := len(h.entries)
	h.entries = slices.DeleteFunc(h.entries, func(e string) bool { return strings.Contains(e, " ") && strings.HasPrefix(e, sum) })
	h.unsaved = h.unsaved || len(h.entries) != before
}

// isIn reports whether one of sums is that of the setting.
func (h *History) isIn(sums []string) bool {
	return slices.ContainsFunc(sums, func(sum string) bool { return slices.Contains(h.given, sum) })
}

// knows reports whether the node has known a password with one of the sums.
func (h *History) knows(sums []string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.ContainsFunc(h.entries, func(e string) bool { return slices.Contains(sums, e) })
}

// origin returns how the node came by its setting.
func (h *History) origin() Origin {
	h.mu.Lock()
	defer h.mu.Unlock()
	stored := passwordsIn(h.rules)
	switch {
	case h.given == nil, h.isIn(stored):
		return Known
	case len(stored) == 1 && slices.Contains(h.entries, h.given[0]+" before "+stored[0]):
		return TakenBack
	case slices.Contains(h.entries, h.given[0]+" first"):
		return FirstStart
	case h.isIn(h.entries):
		return Known
	}
	return New
}

// outdated reports whether the cluster stores other passwords than that of the setting.
func (h *History) outdated() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.given != nil && h.rules != "" && !h.isIn(passwordsIn(h.rules))
}

// setPending says whether this node accepts its setting beside the password that m stores. It does nothing if the users have
// changed since m. It reports whether it has made a change.
func (h *History) setPending(pending bool, m *placement.Map) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.pending == pending || h.version != m.UsersVersion {
		return false
	}
	h.pending = pending
	return true
}

// IsPending is router.Config.PendingPass. It lets the tools of a rolling change log in to a restarted node with its new file.
func (h *History) IsPending(pass []byte) bool {
	sum, right := []byte(acl.Hash(string(pass))), 0
	for _, given := range h.given {
		right |= subtle.ConstantTimeCompare(sum, []byte(given))
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.pending && right == 1
}

// save writes the file if it is out of date. It is for one goroutine.
func (h *History) save() error {
	h.mu.Lock()
	b, err := json.Marshal(h.entries)
	unsaved := h.unsaved
	h.unsaved = false
	h.mu.Unlock()
	if !unsaved || err != nil {
		return err
	}
	if err = durable.WriteFile(h.path, b); err != nil {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.unsaved = true
	}
	return err
}

// Part answers another node whether this one has known a password with one of the sums.
func (h *History) Part(_ context.Context, sums []string) resp.Value {
	return subcommand.Reply(h.knows(sums), nil)
}
