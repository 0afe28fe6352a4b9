package legacy

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"

	"millrace/internal/kv/pebblekv"
	"millrace/raftlog/disk"
	"millrace/shard"
	"millrace/stream/rdb"
)

// Cluster is the data of a stopped cluster of level 1. Its methods are for one goroutine.
type Cluster struct {
	dirs   []*directory
	shards []*shardData

	scratchDir string
	scratch    *disk.DB // has the keys that were replayed

	// failed gets the error of a database that cannot go on. The goroutine that met it hangs, so broken keeps Close away.
	failed chan error
	broken bool
}

// Open reads the data directories of a stopped cluster. It needs those of a majority of the voters of every shard. It
// reads all data once, so that damage shows before the caller uses any key; such an error wraps disk.ErrCorrupt.
//
// The keys that are named at the end of the logs take room below tempDir until Close. An empty tempDir is the system's.
func Open(ctx context.Context, paths []string, tempDir string) (*Cluster, error) {
	c := &Cluster{failed: make(chan error, 1)}
	err := c.guard(func() error { return c.open(ctx, paths, tempDir) })
	if err == nil {
		err = c.Keys(ctx, func(k *rdb.Key) error {
			if k.Stream != nil {
				k.Chunks(func(*rdb.Chunk) bool { return ctx.Err() == nil })
			}
			return nil
		})
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *Cluster) open(ctx context.Context, paths []string, tempDir string) error {
	for _, path := range paths {
		if err := c.add(path); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	count, err := c.shardCount()
	if err != nil {
		return err
	}
	for id := uint32(1); id <= count; id++ {
		s, err := chooseReplicas(c.dirs, id, count)
		if err != nil {
			return fmt.Errorf("shard %d: %w", id, err)
		}
		c.shards = append(c.shards, s)
	}
	if c.scratchDir, err = os.MkdirTemp(tempDir, "millrace-import-"); err != nil {
		return err
	}
	if c.scratch, err = disk.Open(c.scratchDir, disk.Options{Name: "scratch", NoWAL: true, Fatal: c.fatal, NoRetry: true}); err != nil {
		return err
	}
	for _, s := range c.shards {
		if err := s.replay(ctx, c.scratch.DB); err != nil {
			return fmt.Errorf("shard %d in %s: %w", s.id, s.state.path, err)
		}
	}
	return nil
}

// add opens one more directory.
func (c *Cluster) add(path string) error {
	d := &directory{path: path}
	if err := d.identify(); err != nil {
		return err
	}
	for _, other := range c.dirs {
		switch {
		case other.ClusterID != d.ClusterID:
			return fmt.Errorf("it belongs to cluster %.8s, but %s to cluster %.8s", d.ClusterID, other.path, other.ClusterID)
		case other.NodeID == d.NodeID:
			return fmt.Errorf("it is the directory of node %.8s, as %s is: name each node once", d.NodeID, other.path)
		}
	}
	c.dirs = append(c.dirs, d)
	return d.open(func(class disk.Class, err error) { c.fatal(class, fmt.Errorf("%s: %w", path, err)) })
}

// shardCount returns the number of data shards, which never changes at level 1. The cluster map has it. If
// no state has a map yet, the log of the meta group still has the command FOUND.
//
//	+--------+-----------------+--------------------------+----------------+---
//	| u8 = 1 | version uvarint | cluster: length, bytes   | shards uvarint | …
//	+--------+-----------------+--------------------------+----------------+---
func (c *Cluster) shardCount() (count uint32, err error) {
	const mapKey, metaShard, maxShards = "\x40\x00\x00\x03mapm", 0, 256
	for _, d := range c.dirs {
		b, ok, err := pebblekv.Reader{R: d.state.DB}.Get([]byte(mapKey))
		if err != nil {
			return 0, fmt.Errorf("%s: %w", d.path, err)
		}
		if ok {
			r := decode(b)
			version, _, _, n := r.U8(), r.Uvarint(), r.Bytes(), r.Uvarint()
			if r.Bad || version != 1 || n == 0 || n > maxShards {
				return 0, damaged("%s: the cluster map cannot be read", d.path)
			}
			return uint32(n), nil
		}
	}
	for _, d := range c.dirs {
		for _, part := range d.parts {
			if part.Shard != metaShard || part.Last == 0 {
				continue
			}
			err := logRange{d.log.Store(metaShard), part.First, part.Last}.eachCall(func(_ int64, call shard.RecordCall) error {
				if argv := call.Commands[0]; count == 0 && len(argv) > 2 && string(argv[0]) == "FOUND" && string(argv[1]) == d.ClusterID {
					n, _ := strconv.ParseUint(string(argv[2]), 10, 16) // the founder has checked it
					count = uint32(n)
				}
				return nil
			})
			if err != nil || count > 0 {
				return count, err
			}
		}
	}
	return 0, errors.New("no directory has the cluster map: name the directories of all nodes")
}

// Keys calls visit with each key, also with those whose deadline has passed since the cluster stopped. The entries
// of a stream are read while visit asks for its chunks; all other parts of one value are in memory.
func (c *Cluster) Keys(ctx context.Context, visit func(*rdb.Key) error) error {
	return c.guard(func() error {
		for _, s := range c.shards {
			var visitErr error
			err := s.eachKey(pebblekv.Reader{R: c.scratch.DB}, func(k *rdb.Key) error {
				if visitErr = ctx.Err(); visitErr == nil {
					visitErr = visit(k)
				}
				return visitErr
			})
			switch {
			case visitErr != nil:
				return visitErr
			case err != nil:
				return fmt.Errorf("shard %d in %s: %w", s.id, s.state.path, err)
			}
		}
		return ctx.Err()
	})
}

// Settings returns the parameters that CONFIG SET has changed from their defaults, by name.
func (c *Cluster) Settings() map[string]uint64 {
	changed := make(map[string]uint64)
	for _, s := range c.shards {
		for i, value := range s.settings {
			if value != defaultSettings[i] {
				changed[settingNames[i]] = value
			}
		}
	}
	return changed
}

// guard runs work, and returns early if a database fails under it.
func (c *Cluster) guard(work func() error) error {
	done := make(chan error, 1)
	go func() { done <- work() }() // ends with work, or hangs for ever in fatal
	select {
	case err := <-done:
		return err
	case err := <-c.failed:
		c.broken = true
		return err
	}
}

// fatal is disk.Options.Fatal, which must not return.
func (c *Cluster) fatal(_ disk.Class, err error) {
	c.failed <- err
	select {}
}

// Close unlocks the directories and deletes the scratch database.
func (c *Cluster) Close() error {
	var errs []error
	if !c.broken {
		for _, d := range c.dirs {
			errs = append(errs, d.close())
		}
		if c.scratch != nil {
			errs = append(errs, c.scratch.Close())
		}
	}
	return errors.Join(append(errs, os.RemoveAll(c.scratchDir))...)
}
