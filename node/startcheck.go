package node

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"millrace/internal/base/level"
	"millrace/internal/kv/pebblekv"
	"millrace/node/datadir"
	"millrace/node/placement"
	"millrace/raftlog"
	"millrace/raftlog/disk"
	"millrace/shard"
)

// Opening a database for writing deletes the files that it does not list. If the list is damaged, these files may be
// the only copy of the data. So a start first opens both databases read-only, and compares them with each other.
// A directory that it refuses is unchanged.

// A start verifies the checksums of the newest files, up to these sizes. Reading more would make the start of a large
// node slow; damage in the other files ends the node when it is read.
const (
	verifyLogBytes   = 64 << 20 // Raft reads most of these records at its start anyway
	verifyStateBytes = 32 << 20
)

// startCheck checks a data directory without changing it.
type startCheck struct {
	fs       vfs.FS
	dir      string
	id       datadir.Identity
	fatal    func(disk.Class, error)
	accepted bool // the directory has datadir.AcceptLossFile

	log   *raftlog.DB
	state *disk.DB
	m     *placement.Map  // as it was flushed; nil if there is none
	ahead map[uint32]bool // the shards whose state has applied records that their log lacks

	// The results of a check that lets the start go on.
	lost   error    // says what is missing from the end of the log; nil if nothing
	resume []uint32 // the shards that need shard.ResumeAtState
}

// checkDirectory checks dir, and returns an error if the node must not start on it.
func checkDirectory(fs vfs.FS, dir string, id datadir.Identity, fatal func(disk.Class, error)) (*startCheck, error) {
	_, err := os.Stat(filepath.Join(dir, datadir.AcceptLossFile))
	c := &startCheck{fs: fs, dir: dir, id: id, fatal: fatal, accepted: err == nil}
	return c, c.run()
}

func (c *startCheck) run() (err error) {
	defer func() { err = datadir.Classify(errors.Join(err, c.close())) }()
	if err := c.open(); err != nil {
		return err
	}
	var shards []uint32
	if c.log != nil && c.state != nil {
		if shards, err = c.log.Shards(); err != nil {
			return err
		}
	}
	switch complete := slices.Contains(shards, placement.MetaShard); {
	case !complete && c.id.ClusterID != "":
		// Such a node would have forgotten its votes, and could vote a second time in the same term.
		return datadir.Corrupt(fmt.Errorf("%s belongs to a node of cluster %.8s, but its databases are gone: restore them, or start with an empty directory", c.dir, c.id.ClusterID))
	case len(shards) == 0:
		return nil // a first start, or one that ended early
	}
	if c.m, err = placement.ReadMap(pebblekv.Reader{R: c.state.DB}); errors.Is(err, level.ErrMisfit) {
		return err
	} else if err != nil {
		return datadir.Corrupt(err)
	}
	retiring, err := c.retiring()
	if err != nil {
		return err
	}
	c.lost, c.ahead = c.log.Lost(), make(map[uint32]bool)
	for _, id := range shards {
		if retiring[id] {
			continue
		}
		if err := c.checkReplica(id); err != nil {
			return fmt.Errorf("shard %d: %w", id, err)
		}
	}
	if c.lost == nil {
		return nil
	}
	return c.judgeLoss(retiring)
}

// open opens the databases that exist.
func (c *startCheck) open() (err error) {
	logOptions := raftlog.Options{FS: c.fs, Fatal: c.fatal, CacheBytes: -1}
	stateOptions := disk.Options{Name: "state", FS: c.fs, Fatal: c.fatal, ReadOnly: true}
	if !c.accepted {
		logOptions.VerifyBytes, stateOptions.VerifyBytes = verifyLogBytes, verifyStateBytes
	}
	if c.log, err = raftlog.OpenReadOnly(filepath.Join(c.dir, datadir.RaftlogDir), logOptions); err != nil && !errors.Is(err, disk.ErrMissing) {
		return err
	}
	if c.state, err = disk.Open(filepath.Join(c.dir, datadir.StateDir), stateOptions); err != nil && !errors.Is(err, disk.ErrMissing) {
		return err
	}
	return nil
}

func (c *startCheck) close() (err error) {
	if c.state != nil {
		err = c.state.Close()
	}
	if c.log != nil {
		err = errors.Join(err, c.log.Close())
	}
	return err
}

// firstSlot returns the slot at which the state of a shard begins. ok is false if m, which may be nil, does not have the shard.
func firstSlot(m *placement.Map, id uint32) (slot uint16, ok bool) {
	switch {
	case id == placement.MetaShard:
		return placement.MetaSlot, true
	case m == nil:
		return 0, false
	case m.Shard(id) != nil:
		return m.Shard(id).First, true
	case m.EndedShard(id) != nil:
		return firstSlot(m, m.EndedShard(id).Heir)
	}
	return 0, false
}

// retiring returns the shards whose removal the start will finish. A damaged mark would make it remove other keys.
func (c *startCheck) retiring() (map[uint32]bool, error) {
	names, err := datadir.Marks(c.dir)
	if err != nil {
		return nil, err
	}
	shards := make(map[uint32]bool)
	for _, name := range names {
		if filepath.Ext(name) != "" { // a crash came before the mark was set
			continue
		}
		path := filepath.Join(c.dir, name)
		b, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		var r retirement
		valid := json.Unmarshal(b, &r) == nil && r.Shard != placement.MetaShard && r.path(c.dir) == path
		if valid && c.m != nil && c.m.Shard(r.Shard) != nil {
			s := c.m.Shard(r.Shard)
			valid = r.First == s.First && r.Last == s.Last
		}
		if !valid {
			return nil, datadir.Corrupt(fmt.Errorf("%s does not name the replica to remove", path))
		}
		shards[r.Shard] = true
	}
	return shards, nil
}

// checkReplica compares the state of a replica with its marker and its log. A state that has lost a flush is found
// here, unless the log still has the records of that flush.
func (c *startCheck) checkReplica(id uint32) error {
	store := c.log.Store(id)
	marker, _, _ := store.Marker() // these three never fail
	first, _ := store.FirstIndex()
	last, _ := store.LastIndex()
	flushed := marker.Applied > 0 && marker.Staged == "" // the replica has had a state on disk
	slot, known := firstSlot(c.m, id)
	if !known {
		// The map reaches the disk no later than the state of a shard that it has added.
		// But a recovery may have kept the map of another survivor. This node then gets it by a snapshot.
		metaFirst, _ := c.log.Store(placement.MetaShard).FirstIndex()
		if added := c.m == nil && metaFirst == 1 || c.m != nil && id >= c.m.NextID(); added && flushed {
			return fmt.Errorf("%w: its cluster map does not have the shard yet, %v", shard.ErrStateBehind, marker)
		}
		return nil
	}
	owner, err := shard.OwnerOf(c.state.DB, slot)
	if err != nil {
		return err
	}
	ended, err := shard.HasEnded(store)
	// The heirs of a shard that was split have greater IDs.
	switch ancestor := owner != 0 && owner < id; {
	case err != nil:
		return err
	case ended && owner == id, ancestor && flushed && !ended:
		return fmt.Errorf("%w: it is from before the split of shard %d", shard.ErrStateBehind, owner)
	case ended, ancestor, owner > id:
		return nil
	}
	cfg := shard.Config{ID: id, FirstSlot: slot, LastSlot: slot, Log: store, State: c.state.DB, FS: c.fs, StagingDir: filepath.Join(c.dir, datadir.StagingDir)}
	if id != placement.MetaShard {
		cfg.LastSlot = lastSlot(c.m, id)
	}
	if err := shard.Inspect(cfg, &raftlog.Part{Shard: id, First: first, Last: last, Marker: &marker}); err != nil && !errors.Is(err, shard.ErrLogBehind) {
		return err
	}
	applied, err := shard.AppliedOf(c.state.DB, slot)
	if end := max(last, marker.Index); applied > max(end, 1) { // an heir has index 1 before its log begins
		c.ahead[id] = true
		c.lost = cmp.Or(c.lost, fmt.Errorf("shard %d has applied record %d, but its log ends at %d", id, applied, end))
	}
	return err
}

// lastSlot returns the last slot of a data shard that firstSlot has found in m.
func lastSlot(m *placement.Map, id uint32) uint16 {
	if e := m.EndedShard(id); e != nil {
		return lastSlot(m, e.Heir+1)
	}
	return m.Shard(id).Last
}

// judgeLoss returns an error unless other voters can mend every replica, or the operator has accepted the loss.
func (c *startCheck) judgeLoss(retiring map[uint32]bool) error {
	refuse := func(format string, args ...any) error {
		return datadir.Corrupt(fmt.Errorf("%s has lost the end of its log (%w), and %s", c.dir, c.lost, fmt.Sprintf(format, args...)))
	}
	// Old records are copied to the newest segment, so its end may have held the middle of a log.
	var gap string
	parts, err := c.log.Check(func(id uint32, text string) { gap = fmt.Sprintf("shard %d: %s", id, text) }, nil)
	if err != nil {
		return err
	}
	if gap != "" {
		return refuse("the rest is damaged (%s): replace the node, or restore a backup", gap)
	}
	for _, p := range parts {
		voters := slices.DeleteFunc(p.Configuration.Servers, func(s raft.Server) bool { return s.Suffrage != raft.Voter })
		unknown := len(voters) == 0 // the first records are lost, or have not arrived yet
		sole := len(voters) == 1 && string(voters[0].ID) == c.id.NodeID || unknown && c.alwaysAlone(p.Shard)
		switch {
		case unknown && p.Shard == placement.MetaShard && c.m == nil && c.id.ClusterID != "":
			return refuse("with it the cluster's map: replace the node, or restore a backup")
		case !sole || retiring[p.Shard]:
		case c.hasOthers(p.Shard):
			return refuse("the rest makes it the only voter of shard %d, which has other replicas: replace the node", p.Shard)
		case !c.accepted:
			return refuse("this node is the only voter of shard %d, so acknowledged writes may be gone. No file was changed. Restore a backup, "+
				"or create the empty file %s and start again to go on without those writes", p.Shard, filepath.Join(c.dir, datadir.AcceptLossFile))
		case unknown || c.ahead[p.Shard]:
			c.resume = append(c.resume, p.Shard)
		}
	}
	return nil
}

// hasOthers reports whether the map gives a shard to another node.
func (c *startCheck) hasOthers(id uint32) bool {
	switch {
	case c.m == nil:
		return false
	case id == placement.MetaShard:
		return slices.ContainsFunc(c.m.Nodes, func(n placement.Node) bool { return c.isOther(n.ID) && n.State != placement.Removed })
	}
	s := c.m.Shard(id)
	return s != nil && slices.ContainsFunc(s.Replicas, c.isOther)
}

// alwaysAlone reports whether the map shows that this node has founded a shard alone, and still has it alone. The
// map also gives a shard to one node while it is moving there, but then another node is its voter.
func (c *startCheck) alwaysAlone(id uint32) bool {
	if c.m == nil || c.hasOthers(id) {
		return false
	}
	s := c.m.Shard(id)
	return id == placement.MetaShard || s != nil && !slices.ContainsFunc(s.Founders, c.isOther)
}

func (c *startCheck) isOther(node string) bool { return node != c.id.NodeID }

// handOver tells d, the databases that were opened after the check, what is lost. If the operator has accepted the
// loss, it prepares the replicas to go on, and then removes the file that says so, because it counts for one start.
func (c *startCheck) handOver(d *disks) error {
	d.lost = c.lost
	if !c.accepted {
		return nil
	}
	for _, id := range c.resume {
		slot, _ := firstSlot(c.m, id)
		if err := shard.ResumeAtState(shard.Config{ID: id, NodeID: c.id.NodeID, FirstSlot: slot, Log: d.log.Store(id), State: d.state.DB}); err != nil {
			return datadir.Classify(err)
		}
	}
	return datadir.RemoveFile(filepath.Join(c.dir, datadir.AcceptLossFile))
}
