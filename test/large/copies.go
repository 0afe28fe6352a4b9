package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"millrace/admin"
	"millrace/test/cluster"
)

// senderPercent bounds the growth of a sender's disk, as a part of the shard.
const senderPercent = 5

// The messages that begin and end the copy of a shard, in the logs of the sender and of the receiver.
const (
	sendingMessage   = "sending a snapshot"
	installedMessage = "installed a snapshot"
)

// copyEvent is a line of a node's log about a snapshot.
type copyEvent struct {
	node  *cluster.Node
	at    time.Time
	shard uint32
	bytes int64
}

var attribute = regexp.MustCompile(`\b(time|shard|bytes)=(\S+)`)

// logged returns the lines with a message that the nodes have logged since a time, the oldest first.
func (o *operator) logged(message string, since time.Time) (events []copyEvent, err error) {
	for _, n := range o.running() {
		text, err := os.ReadFile(n.Dir + ".log")
		if err != nil {
			return nil, err
		}
		for line := range strings.Lines(string(text)) {
			if !strings.Contains(line, "msg="+strconv.Quote(message)) {
				continue
			}
			e, err := parseCopyEvent(line)
			if err != nil {
				return nil, fmt.Errorf("the log of %s has %q: %w", nameOf(n), line, err)
			}
			if e.node = n; !e.at.Before(since) {
				events = append(events, e)
			}
		}
	}
	slices.SortFunc(events, func(a, b copyEvent) int { return a.at.Compare(b.at) })
	return events, nil
}

func parseCopyEvent(line string) (e copyEvent, err error) {
	values := map[string]string{}
	for _, m := range attribute.FindAllStringSubmatch(line, -1) {
		values[m[1]] = m[2]
	}
	if _, err := fmt.Sscan(values["shard"]+" "+values["bytes"], &e.shard, &e.bytes); err != nil {
		return e, err
	}
	e.at, err = time.Parse(time.RFC3339Nano, values["time"])
	return e, err
}

func ofShard(events []copyEvent, shard uint32) []copyEvent {
	return slices.DeleteFunc(slices.Clone(events), func(e copyEvent) bool { return e.shard != shard })
}

// copyCheck judges the copies of one step, in which a new node gets the large shard.
type copyCheck struct {
	*drill
	shard largeShard // before the step
	began time.Time
	// surplusBytes is the surplus of each node before the step. It includes the memtables of the state, because
	// they hold earlier writes that have yet to reach the disk.
	surplusBytes map[string]int64
}

func (d *drill) beginCopy(ctx context.Context) (*copyCheck, error) {
	shard, err := d.op.locate(ctx)
	if err != nil {
		return nil, err
	}
	c := &copyCheck{drill: d, shard: shard, began: time.Now(), surplusBytes: map[string]int64{}}
	for _, n := range d.op.running() {
		memtables, err := d.op.metric(n, "millrace_pebble_memtable_bytes")
		if err != nil {
			return nil, err
		}
		c.surplusBytes[nameOf(n)] = dirBytes(n.Dir, logDir) + memtables[`{database="state"}`] - d.ledger.ackedBytes.Load()
	}
	return c, nil
}

// end waits until the cluster has settled, and then checks the bounds for the new node and for its senders.
func (c *copyCheck) end(ctx context.Context, fresh *cluster.Node) error {
	now, err := c.op.locate(ctx)
	if err != nil {
		return err
	}
	if !now.Has(fresh.ID()) {
		return fmt.Errorf("%s has no replica of the large shard", nameOf(fresh))
	}
	sent, err := c.op.logged(sendingMessage, c.began)
	if err != nil {
		return err
	}
	installed, err := c.op.logged(installedMessage, c.began)
	if err != nil {
		return err
	}
	installs, err := c.op.metric(fresh, "millrace_shard_snapshots_received_total")
	if err != nil {
		return err
	}
	for labels, n := range installs {
		var shard uint32
		if _, err := fmt.Sscanf(labels, `{shard="%d"}`, &shard); err != nil {
			return fmt.Errorf("the labels %s: %w", labels, err)
		}
		// A sender does not log the receiver, so the copies that other nodes have installed are taken off.
		elsewhere := slices.DeleteFunc(ofShard(installed, shard), func(e copyEvent) bool { return e.node == fresh })
		if sends := len(ofShard(sent, shard)) - len(elsewhere); n > 1 || sends > 1 {
			c.miss("shard %d was sent %d times to %s, and installed %d times; the bound is once", shard, sends, nameOf(fresh), n)
		}
	}
	c.checkSenders(ofShard(sent, now.ID))
	return c.noteRate(ctx, ofShard(sent, now.ID), ofShard(installed, now.ID))
}

// checkSenders checks the disks of the nodes that have sent the large shard, as a snapshot or from the log.
func (c *copyCheck) checkSenders(sent []copyEvent) {
	readings, _ := c.meter.read()
	bound := int64(c.shard.Bytes) * senderPercent / 100
	for _, n := range c.op.running() {
		hasSent := slices.ContainsFunc(sent, func(e copyEvent) bool { return e.node == n })
		if !hasSent && n != c.shard.leader {
			continue
		}
		grown := max(0, readings[nameOf(n)].surplusBytes-c.surplusBytes[nameOf(n)])
		text := fmt.Sprintf("the disk of the sender %s grew by %s, apart from the log and new writes; the bound is %s, of a shard of %s",
			nameOf(n), mib(grown), mib(bound), mib(int64(c.shard.Bytes)))
		c.judge(grown < bound, text)
	}
}

// noteRate notes the rate of the last copy of the large shard, from its offer to the end of its installation.
func (c *copyCheck) noteRate(ctx context.Context, sent, installed []copyEvent) error {
	if len(installed) == 0 {
		c.note("the large shard came from the log, without a snapshot")
		return nil
	}
	end := installed[len(installed)-1]
	sent = slices.DeleteFunc(sent, func(e copyEvent) bool { return e.at.After(end.at) })
	if len(sent) == 0 {
		return fmt.Errorf("no node has logged %q, so copies cannot be counted", sendingMessage)
	}
	out, err := c.op.output(ctx, "cluster", "show", "--output", "json", "--addr", end.node.Addr.Client)
	if err != nil {
		return err
	}
	var settings admin.Cluster
	if err := json.Unmarshal(out, &settings); err != nil {
		return fmt.Errorf("cluster show: %w", err)
	}
	took := end.at.Sub(sent[len(sent)-1].at)
	c.note("the copy of %s took %.1f s: %s/s, at a snapshot-rate of %s/s",
		mib(end.bytes), took.Seconds(), mib(int64(float64(end.bytes)/took.Seconds())), mib(settings.SnapshotRate))
	return nil
}
