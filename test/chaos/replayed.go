package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"millrace/test/chaos/fault"
	"millrace/test/chaos/replay"
)

// Settings of the era whose replies are compared with the shards' logs.
const (
	// wholeLog is the log length that nodes are told to keep. A shard never gets so many
	// records, so that its log stays whole.
	wholeLog = 1 << 30
	// replayClients is the number of clients whose every reply is compared.
	replayClients = 6
	// replayShare is the rate of the other clients relative to other eras. It is small
	// because their commands stand in the logs as well.
	replayShare = 0.25
)

// replayEras runs as many eras of replayEra as the run has time for.
func (c *chaos) replayEras(ctx context.Context) (err error) {
	kinds := c.replayKinds()
	if len(kinds) == 0 {
		c.logf("no log is replayed: none of the chosen faults can be injected while logs are kept whole")
		return nil
	}
	c.world.HourJumps.Store(false) // they may need a reset of the time
	c.events = c.nemesis.Events()
	if c.nemesis, err = fault.New(c.world, c.seed+1, kinds); err != nil {
		return err
	}
	eras := (c.replay + maxReplay - 1) / maxReplay
	for i := range eras {
		if i > 0 {
			if err := c.shortenLogs(); err != nil {
				return err
			}
		}
		err := c.replayEra(ctx, c.replay/eras)
		for errors.Is(err, fault.ErrWritesLost) { // the new cluster gets the era again; overtime bounds that
			err = c.replayEra(ctx, c.replay/eras)
		}
		if err != nil {
			return fmt.Errorf("era %d, which is replayed: %w", c.eras, err)
		}
	}
	return nil
}

// replayEra checks S7. It restarts the nodes so that they keep their logs whole, runs an
// era with faults, and kills all nodes. Then it compares the replies of the recorded clients, and
// the backups of the era, with the commands that the nodes committed.
func (c *chaos) replayEra(ctx context.Context, took time.Duration) error {
	if err := c.keepWhole(); err != nil {
		return err
	}
	load := c.load
	load.Rate, load.Recorded = load.Rate*replayShare, replayClients
	load.Repository = filepath.Join(c.scratch, "backups")
	defer func() { _ = os.RemoveAll(load.Repository) }() // otherwise it goes with the scratch directory
	e, err := c.runEra(ctx, took, load)
	if err != nil {
		return err
	}
	hosts := map[uint32][]int{}
	recorded, err := e.EndRecorded(func(shard uint32) []int {
		hosts[shard] = c.replicas(shard)
		return hosts[shard]
	})
	if err != nil {
		return err
	}
	for i := range recorded.Streams {
		c.leftStreams = append(c.leftStreams, replay.Companions(recorded.Streams[i].Name)...)
	}
	if ctx.Err() != nil {
		return errors.New("interrupted")
	}
	for _, n := range c.cluster.Nodes {
		c.cluster.Kill(n)
	}
	began := time.Now()
	counts, err := recorded.Compare(func(shard uint32, keep func([]string) bool) ([]replay.Log, error) {
		return c.readLogs(shard, hosts[shard], keep)
	}, func(format string, args ...any) { c.problems.Add("S7", format, args...) })
	c.replayed.Add(counts)
	c.logf("compared with the replayed log: %+v, in %v", counts, time.Since(began).Round(time.Millisecond))
	if err == nil && (counts.Replies == 0 || counts.Backups == 0) {
		err = errors.New("no reply or no backup was compared with the log")
	}
	return err
}

// shortenLogs starts the killed nodes with short logs, so that they drop the records of the last era.
func (c *chaos) shortenLogs() error {
	c.cluster.AddArgs("--log-records", fmt.Sprint(c.logRecords))
	for _, n := range c.cluster.Nodes {
		if err := c.cluster.Launch(n); err != nil {
			return err
		}
	}
	return c.cluster.AwaitHealthy(startWithin)
}

// keepWhole restarts one node after another, so that from now on it keeps its logs whole.
func (c *chaos) keepWhole() error {
	c.cluster.AddArgs("--log-records", fmt.Sprint(wholeLog))
	for i, n := range c.cluster.Nodes {
		if code := c.cluster.Terminate(n); code != 0 {
			c.problems.Add("L0", "node %d was asked to stop and exited with code %d\n%s", i+1, code, c.cluster.LogTail(n, 12))
		}
		if err := c.cluster.Launch(n); err != nil {
			return err
		}
		if err := c.cluster.AwaitHealthy(startWithin); err != nil {
			return err
		}
	}
	return nil
}

// unreplayed lists the faults that are left out of the replayed era, because they remove
// logs, wait for snapshots, or would fill the disks with logs. The long faults are left out too, and so is
// the reset of the time, because the log does not tell at which record its walk comes to a stream.
var unreplayed = []string{fault.ClocksAhead, "split", "replace", "replicas", "wiped", "rotten file", "divergent snapshot", "late snapshot",
	fault.KillSender, fault.KillReceiver, "overload", "intact copy away"}

// replayKinds returns the kinds of faults that are dealt in the replayed era.
func (c *chaos) replayKinds() []string {
	return slices.DeleteFunc(fault.Names(), func(name string) bool {
		return slices.Contains(unreplayed, name) || fault.IsLong(name) || len(c.only) > 0 && !slices.Contains(c.only, name)
	})
}

// readLogs reads a shard's log from the disk of each of its nodes. The nodes do not run.
func (c *chaos) readLogs(shard uint32, nodes []int, keep func([]string) bool) ([]replay.Log, error) {
	var logs []replay.Log
	for _, i := range nodes {
		l, err := replay.ReadLog(fmt.Sprintf("node %d", i+1), c.cluster.Nodes[i].Dir, shard, keep)
		if err != nil {
			return nil, err
		}
		logs = append(logs, l)
	}
	return logs, nil
}
