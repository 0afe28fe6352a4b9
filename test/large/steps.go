package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"millrace/admin"
	"millrace/test/chaos/client"
	"millrace/test/cluster"
)

// firstNodes is the number of nodes before one is added.
const firstNodes = 3

func (d *drill) fillLarge(ctx context.Context) error {
	for _, n := range d.op.Nodes[:firstNodes] {
		if err := d.op.start(n); err != nil {
			return err
		}
	}
	if _, err := d.op.settle(ctx); err != nil {
		return err
	}
	entries := (d.sizeBytes + largeValueBytes - 1) / largeValueBytes
	return d.load().fill(ctx, int(entries), func(int) int { return large })
}

func (d *drill) fillSmall(ctx context.Context) error {
	if err := d.load().fill(ctx, d.streams*smallEntries, func(entry int) int { return 1 + entry%d.streams }); err != nil {
		return err
	}
	_, err := d.op.settle(ctx)
	return err
}

// stayAway stops the first node for a while, and checks what it receives until it has caught up.
func (d *drill) stayAway(ctx context.Context) error {
	n := d.op.Nodes[0]
	atStop := d.ledger.ackedBytes.Load()
	if err := d.op.stop(ctx, n); err != nil {
		return err
	}
	if err := sleep(ctx, d.away); err != nil {
		return err
	}
	before, _ := d.meter.read()
	began, atStart := time.Now(), d.ledger.ackedBytes.Load()
	if err := d.op.start(n); err != nil {
		return err
	}
	if _, err := d.op.settle(ctx); err != nil {
		return err
	}
	took, newBytes := time.Since(began), d.ledger.ackedBytes.Load()-atStart
	after, _ := d.meter.read()
	missed := atStart - atStop
	received := after[nameOf(n)].receivedBytes - before[nameOf(n)].receivedBytes
	if missed == 0 || received < missed/2 {
		return fmt.Errorf("nothing was measured: %s missed %s, and seems to have received %s", nameOf(n), mib(missed), mib(received))
	}
	sent, err := d.op.logged(sendingMessage, began)
	if err != nil {
		return err
	}
	d.note("%s caught up in %.1f s, with %d snapshots", nameOf(n), took.Seconds(), len(sent))
	d.judge(received-newBytes <= 2*missed, fmt.Sprintf("%s missed %s, and received %s apart from new writes; the bound is %s",
		nameOf(n), mib(missed), mib(received-newBytes), mib(2*missed)))
	return nil
}

// restart returns the step that stops the node with an index, and starts it at once.
func (d *drill) restart(index int) func(context.Context) error {
	return func(ctx context.Context) error {
		n := d.op.Nodes[index]
		if err := d.op.stop(ctx, n); err != nil {
			return err
		}
		if err := d.op.start(n); err != nil {
			return err
		}
		_, err := d.op.settle(ctx)
		return err
	}
}

// replace loses a follower of the large shard with its disk, and puts an empty node in its place.
func (d *drill) replace(ctx context.Context) error {
	c, err := d.beginCopy(ctx)
	if err != nil {
		return err
	}
	n, old := c.shard.follower, c.shard.follower.ID()
	if err := d.op.destroy(n); err != nil {
		return err
	}
	if err := d.op.start(n); err != nil {
		return err
	}
	if err := d.op.awaitJoin(ctx, n); err != nil {
		return err
	}
	if err := d.op.ask(ctx, "node", "replace", old, n.ID(), "--wait"); err != nil {
		return err
	}
	return c.end(ctx, n)
}

// add starts a fourth node. The cluster would rather give it small shards, so add moves a replica of the large one there.
func (d *drill) add(ctx context.Context) error {
	c, err := d.beginCopy(ctx)
	if err != nil {
		return err
	}
	n := d.op.Nodes[firstNodes]
	if err := d.op.start(n); err != nil {
		return err
	}
	if err := d.op.awaitJoin(ctx, n); err != nil {
		return err
	}
	if _, err := d.op.await(ctx, func(st admin.Status) string { return unbalanced(st.Nodes) }); err != nil {
		return err
	}
	shard, err := d.op.locate(ctx)
	if err != nil {
		return err
	}
	if !shard.Has(n.ID()) {
		if err := d.op.ask(ctx, "shard", "move", fmt.Sprint(shard.ID), shard.follower.ID(), n.ID(), "--wait"); err != nil {
			return err
		}
	}
	return c.end(ctx, n)
}

// unbalanced names a node that has two replicas fewer than another. It returns "" if there is none.
func unbalanced(nodes []admin.NodeStatus) string {
	for _, a := range nodes {
		for _, b := range nodes {
			if a.Replicas+1 < b.Replicas {
				return fmt.Sprintf("node %.8s has %d replicas, and node %.8s has %d", a.ID, a.Replicas, b.ID, b.Replicas)
			}
		}
	}
	return ""
}

// split splits the large shard. The cluster may then move replicas for balance, which belongs to the step.
func (d *drill) split(ctx context.Context) error {
	began := time.Now()
	shard, err := d.op.locate(ctx)
	if err != nil {
		return err
	}
	if err := d.op.ask(ctx, "shard", "split", fmt.Sprint(shard.ID)); err != nil {
		return err
	}
	d.note("the split itself took %.1f s", time.Since(began).Seconds())
	if _, err := d.op.settle(ctx); err != nil {
		return err
	}
	installed, err := d.op.logged(installedMessage, began)
	for _, e := range installed {
		d.note("%s then got a copy of shard %d, with %s", nameOf(e.node), e.shard, mib(e.bytes))
	}
	return err
}

// trim removes the older half of the large stream. It trims by ID, because a length has no exact meaning under writes.
// It sends one XTRIM, which it does not repeat.
func (d *drill) trim(ctx context.Context) error {
	s := &session{addrs: &d.op.addrs, within: d.patience()}
	defer s.close()
	conn, err := s.connect(ctx)
	if err != nil {
		return err
	}
	minID, least, most := d.ledger.trimHalf()
	reply, result, failure := conn.Do("XTRIM", keyOf(large), "MINID", minID.String())
	if result != client.Replied || reply.IsErr() {
		return errors.Join(fmt.Errorf("XTRIM has failed: %s", reply.Str), failure)
	}
	d.judge(least <= reply.Int && reply.Int <= most, fmt.Sprintf("XTRIM removed %d entries with %s; the ledger has %d to %d",
		reply.Int, mib(reply.Int*largeValueBytes), least, most))
	_, err = d.op.settle(ctx)
	return err
}

func (d *drill) repository() string { return filepath.Join(d.scratch, "repository") }

func (d *drill) firstBackup(ctx context.Context) error {
	if err := d.op.tool(ctx, "backup", "init", d.repository()); err != nil {
		return err
	}
	d.ackedAtBackup = d.ledger.ackedBytes.Load()
	grown, err := d.backUp(ctx)
	d.note("the repository grew by %s", mib(grown))
	return err
}

func (d *drill) secondBackup(ctx context.Context) error {
	d.ledger.beginBackup()
	grown, err := d.backUp(ctx)
	if err != nil {
		return err
	}
	written := d.ledger.ackedBytes.Load() - d.ackedAtBackup
	d.judge(grown <= written+written/4, fmt.Sprintf("the repository grew by %s, and clients wrote %s during both backups; the bound is a quarter more",
		mib(grown), mib(written)))
	return nil
}

// backUp takes a backup, and returns by how many bytes the repository has grown.
func (d *drill) backUp(ctx context.Context) (int64, error) {
	before := dirBytes(d.repository(), "")
	err := d.op.ask(ctx, "backup", "create", d.repository())
	return dirBytes(d.repository(), "") - before, err
}

func (d *drill) compareCluster(ctx context.Context) error  { return d.compare(ctx, false) }
func (d *drill) compareRestored(ctx context.Context) error { return d.compare(ctx, true) }

func (d *drill) compare(ctx context.Context, restored bool) error {
	entries, err := compare(ctx, d.ledger, &d.op.addrs, restored)
	if err != nil {
		return err
	}
	d.note("%d entries have the right IDs and values, and none is missing", entries)
	return nil
}

// verify compares the replicas with each other, because compare reads only the leaders.
func (d *drill) verify(ctx context.Context) error { return d.op.ask(ctx, "verify", "--rate", "1GiB") }

// restore deletes the cluster to make room, and starts a cluster of one node from the last backup.
func (d *drill) restore(ctx context.Context) error {
	for _, n := range d.op.Nodes {
		if err := d.op.destroy(n); err != nil {
			return err
		}
	}
	d.op.Close()
	d.meter.reset()
	dir := filepath.Join(d.scratch, "restored")
	d.op = d.newOperator(cluster.Options{Nodes: 1, Hosts: func(int) cluster.Host { return cluster.Host{Dir: dir} }})
	if err := d.op.tool(ctx, "backup", "restore", d.repository(), dir); err != nil {
		return err
	}
	d.note("the restored directory has %s", mib(dirBytes(dir, "")))
	if err := d.op.start(d.op.Nodes[0]); err != nil {
		return err
	}
	return d.op.ask(ctx, "status", "--wait", "--ignore", admin.FewReplicas.Code)
}
