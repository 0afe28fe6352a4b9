package founding

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/base/durable"
	"millrace/internal/format/op"
	"millrace/internal/protocol/call"
	"millrace/node/datadir"
	"millrace/node/internal/members"
	"millrace/node/internal/membership"
	"millrace/node/internal/subcommand"
	"millrace/node/placement"
	"millrace/resp"
	"millrace/router"
)

// foundingFile holds a Record. Only the directory of a founder, or of a confirmed cluster, has it.
const foundingFile = "founding.json"

// MistakenReply answers the calls that the guard refuses.
var MistakenReply = resp.Err("CLUSTERDOWN This node has founded a cluster by mistake, and takes no writes until an operator decides; " +
	"see millrace status. The command was not done.")

// Record says how a cluster of one node came about, and what is known about it since.
type Record struct {
	// At and Address tell when and where this node has founded the cluster. They are zero once the cluster is beyond doubt.
	At      time.Time `json:"at,omitzero"`
	Address string    `json:"address,omitempty"`
	// Mistake tells people why the founding was a mistake. If --join has shown that, Join has its addresses.
	Mistake string   `json:"mistake,omitempty"`
	Join    []string `json:"join,omitempty"`
	// Confirmed says that a person wants this cluster.
	Confirmed bool `json:"confirmed,omitempty"`
}

// Settings are the settings of a node that bear on how it founds a cluster.
type Settings struct {
	DataDir  string
	PeerAddr string   // as it is configured, so that the port may be 0
	Join     []string // the addresses of --join
}

// Guard keeps a node that has founded a cluster by mistake from acknowledging writes, which the real cluster would lack.
// Any goroutine may use it.
type Guard struct {
	members *members.Roster
	cfg     Settings // set by Load

	mu     sync.Mutex             // held while record is replaced
	record atomic.Pointer[Record] // never nil after Load
}

// New returns a guard that knows of no founding until Load.
func New(ms *members.Roster) *Guard {
	f := &Guard{members: ms}
	f.record.Store(new(Record))
	return f
}

func (f *Guard) path() string { return filepath.Join(f.cfg.DataDir, foundingFile) }

// Load reads the record. A start with another --join takes back a mistake that --join has shown.
func (f *Guard) Load(cfg Settings) error {
	f.cfg = cfg
	var r Record
	b, err := os.ReadFile(f.path())
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	}
	if err := json.Unmarshal(b, &r); err != nil {
		return datadir.Corrupt(fmt.Errorf("%s is damaged, and may be deleted if this node is in the right cluster: %w", f.path(), err))
	}
	if len(r.Join) > 0 && !slices.Equal(r.Join, f.cfg.Join) {
		r.Mistake, r.Join = "", nil
	}
	f.record.Store(&r)
	return nil
}

// save replaces the record, on disk first. f.mu is held.
func (f *Guard) save(r Record) error {
	b, _ := json.Marshal(r) // cannot fail for these types
	if err := durable.WriteFile(f.path(), b); err != nil {
		return err
	}
	f.record.Store(&r)
	return nil
}

// Begin notes that this node is about to found a cluster without knowing of other nodes.
func (f *Guard) Begin() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	r := Record{At: time.Now(), Address: f.members.Addrs.Peer}
	if _, port, _ := net.SplitHostPort(f.cfg.PeerAddr); port == "0" {
		r.Address = "" // if the system's choice was once the port of another cluster's member, that is chance
	}
	return f.save(r)
}

// See ends all doubt once a second node has joined the cluster of m.
func (f *Guard) See(m *placement.Map) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if r := f.record.Load(); len(m.Nodes) == 1 || r.At.IsZero() || r.Mistake != "" {
		return nil
	}
	return f.save(Record{})
}

// Weigh judges the founding after a sighting of another cluster's node. search is its proved report, or nil.
func (f *Guard) Weigh(s membership.Sighting, search *membership.Search) {
	f.mu.Lock()
	defer f.mu.Unlock()
	r, alone := *f.record.Load(), len(f.members.Table().Nodes()) == 1
	d := membership.Doubt{Unconfirmed: alone && !r.At.IsZero(), Age: time.Since(r.At), Moved: r.Address != f.members.Addrs.Peer, Seed: s.Seed, Search: search}
	if r.Mistake != "" || !d.Mistaken() {
		return
	}
	r.Mistake = fmt.Sprintf("node %.8s of another cluster, seen at %s, looks for one of its members at the address of this node", s.Node, s.Address)
	if s.Seed {
		r.Mistake, r.Join = fmt.Sprintf("--join names node %.8s of another cluster, seen at %s", s.Node, s.Address), f.cfg.Join
	}
	f.record.Store(&r) // also if the disk is full; the next start is then told again
	f.members.Log.Error("this node has founded a cluster by mistake, and refuses writes", "why", r.Mistake, "error", f.save(r))
}

// Current returns the record, which must not be changed.
func (f *Guard) Current() *Record { return f.record.Load() }

// Mistake returns why the founding was a mistake, or "".
func (f *Guard) Mistake() string { return f.record.Load().Mistake }

// Refuses reports whether c must not be done, because the founding was a mistake. Reads go on, so that the data can be exported.
func (f *Guard) Refuses(c *call.Call) bool {
	if f.Mistake() == "" {
		return false
	}
	if c.Kind != call.Write && c.Kind != call.Block {
		return false
	}
	return slices.ContainsFunc(c.Cmds, func(argv [][]byte) bool {
		if c.Shard != placement.MetaShard {
			return !isCommand(argv, "XREAD") && !isCommand(argv, op.NameMark) // an export begins with an empty record
		}
		// The node's own changes of the map go on. A second node would take writes, because it does not know of the mistake.
		addsNode := isCommand(argv, "NODE.JOIN") && len(argv) > 2 && string(argv[2]) != f.members.ID
		return addsNode || isCommand(argv, "USERS.SET")
	})
}

func isCommand(argv [][]byte, name string) bool {
	return len(argv) > 0 && bytes.EqualFold(argv[0], []byte(name))
}

// Confirm runs MILLRACE CLUSTER CONFIRM, with which a person ends all doubt about the founding.
func (f *Guard) Confirm(ctx context.Context, _ []string) resp.Value {
	if f.members.Dir.ClusterID() == "" {
		return subcommand.Reply(nil, members.ErrNoCluster)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.save(Record{Confirmed: true}); err != nil {
		return subcommand.Reply(nil, err)
	}
	f.members.Log.Info("the cluster was confirmed", "user", router.UserOf(ctx))
	return subcommand.Reply(true, nil)
}
