package node

import (
	"context"
	"encoding/json"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"millrace/acl"
	"millrace/internal/base/wake"
	"millrace/internal/tool/datadir"
	"millrace/placement"
	"millrace/resp"
)

const (
	// passwordsFile is the file of a passwordHistory in the data directory: a JSON array of sums, the oldest first.
	passwordsFile = "passwords.json"
	// maxPasswords bounds a passwordHistory, which then forgets the oldest. The rules of a user have room for fewer.
	maxPasswords = 1024
)

// passwordHistory has the sums of the passwords that this node has known for the default user, from its setting
// or from the cluster map. Any goroutine may use it.
type passwordHistory struct {
	path    string
	loaded  bool        // an earlier start has left the file, and has joined a cluster
	changed wake.Signal // the rules of the default user are new

	mu      sync.Mutex
	sums    []string // guarded by mu
	rules   string   // of the default user in the last map; guarded by mu
	unsaved bool     // guarded by mu
}

// loadPasswordHistory reads the file at path. One that cannot be read counts as missing, so the setting then changes nothing.
func loadPasswordHistory(path string, inCluster bool) *passwordHistory {
	h := &passwordHistory{path: path, changed: wake.NewSignal(), sums: []string{}}
	b, err := os.ReadFile(path)
	h.loaded = err == nil && json.Unmarshal(b, &h.sums) == nil && inCluster
	h.unsaved = !h.loaded
	return h
}

// defaultRules returns the rules of the default user, or "" while each node makes that user from its setting.
func defaultRules(m *placement.Map) string {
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

// see adds the passwords of a new map. It does not wait for the disk.
func (h *passwordHistory) see(m *placement.Map) {
	rules := defaultRules(m)
	h.mu.Lock()
	same := rules == h.rules
	h.rules = rules
	h.mu.Unlock()
	if !same {
		h.add(passwordsIn(rules))
		h.changed.Send()
	}
}

// add makes some sums the newest.
func (h *passwordHistory) add(sums []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	before := len(h.sums)
	h.sums = append(slices.DeleteFunc(h.sums, func(s string) bool { return slices.Contains(sums, s) }), sums...)
	h.unsaved = h.unsaved || len(h.sums) != before
	h.sums = h.sums[max(len(h.sums)-maxPasswords, 0):]
}

func (h *passwordHistory) hasAny(sums []string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.ContainsFunc(h.sums, func(s string) bool { return slices.Contains(sums, s) })
}

// save writes the file if it lacks a sum. It is for one goroutine.
func (h *passwordHistory) save() error {
	h.mu.Lock()
	b, err := json.Marshal(h.sums)
	unsaved := h.unsaved
	h.unsaved = false
	h.mu.Unlock()
	if !unsaved || err != nil {
		return err
	}
	if err = datadir.WriteFile(h.path, b); err != nil {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.unsaved = true
	}
	return err
}

// part answers another node whether this one has known a password with one of the sums.
func (h *passwordHistory) part(_ context.Context, sums []string) resp.Value {
	return operated(h.hasAny(sums), nil)
}

// othersKnowPassword asks the other nodes for passwordHistory.part. all is false if one does not answer. A node of release 1.0 knows none.
func (g *gatherer) othersKnowPassword(ctx context.Context, sums []string) (known, all bool) {
	ctx, cancel := context.WithTimeout(ctx, partTimeout)
	defer cancel()
	var knows, silent atomic.Bool
	var asking sync.WaitGroup
	for _, node := range g.others() {
		asking.Go(func() {
			switch v := g.askPart(ctx, node.ID, append([]string{"password"}, sums...)); {
			case string(v.Str) == "true":
				knows.Store(true)
			case string(v.Str) != "false" && !lacksPart(v):
				silent.Store(true)
			}
		})
	}
	asking.Wait()
	return knows.Load(), !silent.Load()
}
