package offline

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/kv"
	"millrace/node/datadir"
	"millrace/node/placement"
	"millrace/raftlog"
	"millrace/raftlog/disk"
	"millrace/shard"
	"millrace/state"
)

// maxProblems is the most problems that one check lists. Further problems are counted.
const maxProblems = 20

// Checkup is the result of Diagnose.
type Checkup struct {
	Dir       string         `json:"dir"`
	NodeID    string         `json:"node_id"`
	ClusterID string         `json:"cluster_id"`
	Checks    []CheckResult  `json:"checks"`
	Replicas  []ReplicaCheck `json:"replicas"`
	// Healthy is true if no check has found a problem.
	Healthy bool `json:"healthy"`
}

// CheckResult is the result of one check of a Checkup.
type CheckResult struct {
	Name     string   `json:"name"`
	Detail   string   `json:"detail"` // the checked data, such as "2 shards, 61 records"
	Problems []string `json:"problems,omitempty"`
	// More is the number of further problems, which are not in Problems.
	More int `json:"more_problems,omitempty"`
}

// problem adds a problem, or counts it if there are many.
func (c *CheckResult) problem(format string, args ...any) {
	if len(c.Problems) >= maxProblems {
		c.More++
		return
	}
	c.Problems = append(c.Problems, fmt.Sprintf(format, args...))
}

// ReplicaCheck is the state of a replica on disk.
type ReplicaCheck struct {
	Shard     uint32   `json:"shard"`
	FirstSlot uint16   `json:"first_slot"`
	LastSlot  uint16   `json:"last_slot"`
	First     uint64   `json:"first_index"` // of the log; 0 if it is empty
	Last      uint64   `json:"last_index"`
	LastTerm  uint64   `json:"last_term"`
	Records   uint64   `json:"records"`
	Bytes     int64    `json:"bytes"`
	Applied   uint64   `json:"applied"`        // of the state on disk; before a crash, the replica may have been further
	Snapshot  uint64   `json:"snapshot_index"` // of the snapshot marker; 0 if there is none
	Voters    []string `json:"voters"`
}

// doctor is the state of one run of Diagnose.
type doctor struct {
	o      *stoppedNode
	out    Checkup
	failed chan error // the failure of a database; room for one
	broken bool       // a goroutine hangs in a database, which can therefore not be closed
	report func(check string, keys int)

	parts  []raftlog.Part
	m      *placement.Map // nil if there is none, or it cannot be read
	noLogs bool           // the logs cannot be read
	noMap  bool           // the map cannot be read
	misfit error          // the cluster has a level that this version does not serve, although the identity does not say so yet

	conflicts CheckResult // the replicas that have halted on a conflict with their leader

	lossIsFine bool // a conflict, or a log that has only lost its end, is no problem
	recovering bool // a recovery was cut short, so logs, states and map need not agree
}

// Diagnose checks the data directory of a node that is not running: formats, checksums, gaps
// in logs, states against markers and logs, and all of these against the cluster map. It
// changes nothing but lock files. progress, if not nil, is called now and then with the name
// of the check and the number of items read so far. Problems of the data are in the Checkup; an
// error means that the data could not be checked.
func Diagnose(dir string, progress func(check string, keys int)) (Checkup, error) {
	return diagnose(dir, progress, false)
}

func diagnose(dir string, progress func(check string, keys int), lossIsFine bool) (Checkup, error) {
	if progress == nil {
		progress = func(string, int) {}
	}
	d := &doctor{out: Checkup{Dir: dir}, failed: make(chan error, 1), report: progress, lossIsFine: lossIsFine}
	o, err := openStopped(dir)
	var failure *datadir.DiskError
	switch {
	case errors.As(err, &failure):
		d.check("identity", func(c *CheckResult) error { return err })
		return d.out, nil
	case err != nil:
		return d.out, err
	}
	d.o = o
	d.out.NodeID, d.out.ClusterID = o.id.NodeID, o.id.ClusterID
	d.check("identity", d.identity)
	if err := d.open("raft logs", o.openLog, d.logs); err != nil {
		return d.out, errors.Join(err, o.lock.Close())
	}
	if err := d.open("state", o.openState, d.state); err != nil {
		return d.out, errors.Join(err, o.lock.Close())
	}
	if !d.broken && d.misfit != nil {
		return d.out, errors.Join(d.misfit, o.close())
	}
	readable := d.o.log != nil && d.o.state != nil && !d.broken && !d.noLogs
	if readable && !d.recovering { // otherwise these would report the same fault again
		d.check("replicas", d.replicas)
		d.check("placement", d.placement)
	}
	if !d.broken && len(d.conflicts.Problems) > 0 && !lossIsFine {
		d.conflicts.Name, d.conflicts.Detail = "conflicts", "no damage; docs/how-to/recovery.md says how to get the writes out"
		d.out.Checks = append(d.out.Checks, d.conflicts)
	}
	d.out.Healthy = !slices.ContainsFunc(d.out.Checks, func(c CheckResult) bool { return len(c.Problems) > 0 })
	if d.broken {
		return d.out, o.lock.Close()
	}
	return d.out, o.close()
}

// check runs one check and adds its result. If a database fails during the check, the check
// hangs, because fatal does not return. check then leaves its goroutine behind.
func (d *doctor) check(name string, f func(*CheckResult) error) {
	c := CheckResult{Name: name}
	done := make(chan error, 1)
	go func() { done <- f(&c) }() // ends after f, or hangs for ever if a database fails
	var err error
	select {
	case err = <-done:
	case err = <-d.failed:
		d.broken = true
		c = CheckResult{Name: name} // a new one, because f may still write to the old one
	}
	if err != nil {
		c.problem("%v", err)
	}
	d.out.Checks = append(d.out.Checks, c)
}

// open opens a database and checks it with f. It returns an error if the database is in
// use or of a newer format; any other failure is a problem of the check.
func (d *doctor) open(name string, open func(bool, *slog.Logger, func(disk.Class, error)) error, f func(*CheckResult) error) error {
	fatal := func(_ disk.Class, err error) {
		select {
		case d.failed <- err:
		default:
		}
		select {} // fatal must not return
	}
	var refused error
	d.check(name, func(c *CheckResult) error {
		err := open(true, nil, fatal)
		if errors.Is(err, disk.ErrLocked) || errors.Is(err, disk.ErrNewerFormat) {
			refused = err
			return nil
		}
		if errors.Is(err, disk.ErrMissing) && d.out.ClusterID == "" {
			c.Detail = "none, because the node has never been in a cluster"
			return nil
		}
		if err != nil {
			return err
		}
		return f(c)
	})
	return refused
}

// identity checks for marks of interrupted work. openStopped has checked the identity.
func (d *doctor) identity(c *CheckResult) error {
	c.Detail = fmt.Sprintf("node %.8s of cluster %.8s", d.out.NodeID, d.out.ClusterID)
	names, err := datadir.Marks(d.o.dir)
	for _, name := range names {
		if name == datadir.RecoveryFile {
			d.recovering = true
			c.problem("a recovery was cut short: run millrace recover apply again")
			continue
		}
		if filepath.Ext(name) != "" { // a crash came before the mark was set
			continue
		}
		if err := d.o.checkMark(name); err != nil {
			c.problem("%v", err)
			continue
		}
		c.Detail += fmt.Sprintf("; %s: the next start will finish the removal of a replica", name)
	}
	return err
}

// logs checks the Raft logs, and keeps what it has read of each shard in d.parts.
func (d *doctor) logs(c *CheckResult) error {
	switch err := d.o.log.Verify(); {
	case err == nil:
	case !errors.Is(err, d.o.log.Lost()):
		c.problem("%v", err) // go on, because the rest may be readable
	case !d.lossIsFine:
		c.problem("%v; start the node: other voters mend it, and an only voter says how to go on", err)
	}
	parts, err := d.o.log.Check(func(id uint32, text string) { c.problem("shard %d: %s", id, text) },
		func(n int) { d.report("raft logs", n) })
	var records uint64
	for i := range parts {
		records += parts[i].Records
	}
	c.Detail = fmt.Sprintf("%d shards, %d records", len(parts), records)
	d.parts, d.noLogs = parts, err != nil
	return err
}

// state reads the cluster map, and then checks all keys of the state.
func (d *doctor) state(c *CheckResult) error {
	if d.o.log != nil && !d.noLogs && !d.recovering {
		var err error
		if d.m, err = d.o.readMap(); errors.Is(err, level.ErrMisfit) {
			d.misfit = err
			return err
		} else if err != nil {
			c.problem("the cluster map: %v", err)
			d.noMap = true
		}
	}
	var slots map[uint16]bool // nil if the logs or the map cannot be read
	if d.m != nil {
		var err error
		if slots, err = d.o.usedSlots(d.m, d.parts); err != nil {
			c.problem("%v", err)
		}
	}
	if err := d.o.state.VerifyTables(); err != nil {
		c.problem("%v", err) // go on, because the rest may be readable
	}
	if err := d.o.state.CheckLevels(nil); err != nil {
		return fmt.Errorf("the tables are out of order: %w", err)
	}
	it, err := d.o.state.NewIter(nil)
	if err != nil {
		return err
	}
	defer it.Close()
	keys := 0
	for ok := it.First(); ok; ok = it.Next() {
		if keys++; keys%progressEvery == 0 {
			d.report("state", keys)
		}
		v, err := it.ValueAndErr()
		if err != nil {
			return err
		}
		if err := checkPair(it.Key(), v, slots); err != nil {
			c.problem("%v", err)
		}
	}
	c.Detail = fmt.Sprintf("%d keys", keys)
	return it.Error()
}

// checkPair returns an error if a key of the state or its value is wrong. The key must be
// of one of the slots, unless slots is nil.
func checkPair(key, value []byte, slots map[uint16]bool) error {
	if len(key) < 2 {
		return fmt.Errorf("a key has %d bytes, too few for a slot", len(key))
	}
	slot := uint16(key[0])<<8 | uint16(key[1])
	// A replica that learns of a split by a snapshot keeps that one key, also if no heir follows on this node.
	if slots != nil && !slots[slot] && !bytes.Equal(key, kv.SystemKey(slot, kv.SystemEnd)) {
		return fmt.Errorf("a key is of slot %d, of which this node has no replica: %s", slot, state.PrintKey(key))
	}
	if bytes.Equal(key, placement.MapKey()) {
		_, err := placement.DecodeMap(value)
		return err
	}
	if placement.IsClaimsKey(key) {
		_, err := placement.DecodeClaims(value)
		return err
	}
	if err, ok := shard.CheckSystem(key, value); ok {
		return err
	}
	if err := state.CheckRecord(key, value); err != nil {
		return fmt.Errorf("%s: %w", state.PrintKey(key), err)
	}
	return nil
}

// replicas compares the log, the marker and the state of each replica.
func (d *doctor) replicas(c *CheckResult) error {
	c.Detail = fmt.Sprintf("%d replicas: log, marker and state", len(d.parts))
	var heirs []*placement.Shard
	if d.m != nil {
		heirs, _ = d.o.unbegun(d.m, d.parts) // the check of the state has reported an error
	}
	for i := range d.parts {
		p := &d.parts[i]
		if slices.ContainsFunc(heirs, func(s *placement.Shard) bool { return s.ID == p.Shard }) {
			continue // it has only its term; the next start writes its marker
		}
		if isGone(d.m, p.Shard) || d.o.retiring(p.Shard) {
			continue // the next start removes it
		}
		if (d.noMap || d.awaitsMap()) && p.Shard != placement.MetaShard {
			continue // its slots are not known
		}
		cfg, err := d.o.replica(d.m, p.Shard, nil)
		if err != nil {
			c.problem("%v", err)
			continue
		}
		if err := shard.Inspect(cfg, p); err != nil && !(d.lossIsFine && errors.Is(err, shard.ErrLogBehind)) {
			c.problem("shard %d: %v", p.Shard, err)
		}
		if text, err := conflictOf(cfg.Log); err != nil {
			c.problem("shard %d: %v", p.Shard, err)
		} else if text != "" {
			d.conflicts.problem("shard %d has halted, so keep this directory: %s", p.Shard, text)
		}
		if end, _ := shard.EndOf(cfg); end != nil { // an error is that of Inspect above
			continue // it was split, and its state is that of its heirs
		}
		r := ReplicaCheck{
			Shard: p.Shard, FirstSlot: cfg.FirstSlot, LastSlot: cfg.LastSlot,
			First: p.First, Last: p.Last, LastTerm: p.LastTerm, Records: p.Records, Bytes: p.Bytes, Voters: voters(p),
		}
		if p.Marker != nil {
			r.Snapshot = p.Marker.Index
		}
		if r.Applied, err = shard.AppliedOf(d.o.state.DB, cfg.FirstSlot); err != nil {
			c.problem("shard %d: %v", p.Shard, err)
		}
		d.out.Replicas = append(d.out.Replicas, r)
	}
	return nil
}

// awaitsMap reports whether the node has yet to get the cluster map by a snapshot, as after a recovery that kept the map of another survivor.
func (d *doctor) awaitsMap() bool {
	return d.m == nil && slices.ContainsFunc(d.parts, func(p raftlog.Part) bool { return p.Shard == placement.MetaShard && p.First != 1 })
}

// placement compares the directory with this node's copy of the cluster map.
func (d *doctor) placement(c *CheckResult) error {
	switch {
	case d.out.ClusterID == "":
		c.Detail = "the node has never been in a cluster"
		return nil
	case !slices.ContainsFunc(d.parts, func(p raftlog.Part) bool { return p.Shard == placement.MetaShard }):
		return errors.New("the node was in a cluster, but has no replica of its map")
	case d.noMap:
		c.Detail = "not checked, because the map cannot be read"
		return nil
	case d.m == nil:
		c.Detail = "no map yet: the node stopped before it received the map"
		return nil
	case d.m.ClusterID != d.out.ClusterID:
		return fmt.Errorf("%s says cluster %.8s, but the map says %.8s", datadir.IdentityFile, d.out.ClusterID, d.m.ClusterID)
	case d.m.Node(d.out.NodeID) == nil && len(d.parts) == 1:
		c.Detail = "an early map: the node stopped while it joined"
		return nil
	case d.m.Node(d.out.NodeID) == nil:
		return fmt.Errorf("node %.8s is not in the map", d.out.NodeID)
	}
	c.Detail = fmt.Sprintf("map version %d: %d nodes, %d shards", d.m.Version, len(d.m.Nodes), len(d.m.Shards))
	for i := range d.parts {
		if id := d.parts[i].Shard; id >= d.m.NextID() {
			c.problem("shard %d is not in the map", id)
		}
	}
	return nil
}
