package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"millrace/admin"
	"millrace/internal/kv"
	"millrace/test/cluster"
)

const statusEvery = 250 * time.Millisecond

// operator starts and stops the nodes of one cluster, runs its tools, and reads its status. One goroutine uses it.
type operator struct {
	*cluster.Cluster
	bin   string
	meter *meter
	addrs addresses
}

// toolName is the meter's name for the tool that runs.
const toolName = "tool"

// nameOf returns the name of a node's directory, such as node2.
func nameOf(n *cluster.Node) string { return filepath.Base(n.Dir) }

func (o *operator) running() []*cluster.Node {
	return slices.DeleteFunc(slices.Clone(o.Nodes), func(n *cluster.Node) bool { return !n.Running() })
}

// start starts a node, and makes it known to the meter and to clients.
func (o *operator) start(n *cluster.Node) error {
	if err := o.Launch(n); err != nil {
		return err
	}
	p := process{pid: n.PID(), dir: n.Dir}
	for _, text := range []string{n.Addr.Client, n.Addr.HTTP} {
		addr, err := netip.ParseAddrPort(text)
		if err != nil {
			return err
		}
		p.clientPorts = append(p.clientPorts, int(addr.Port()))
	}
	o.meter.watch(nameOf(n), p)
	var addrs []string
	for _, n := range o.running() {
		addrs = append(addrs, n.Addr.Client)
	}
	o.addrs.Store(&addrs)
	return nil
}

// stop stops a node in order, once the cluster can spare it.
func (o *operator) stop(ctx context.Context, n *cluster.Node) error {
	for {
		err := o.ask(ctx, "node", "can-stop", n.ID())
		if err == nil {
			break
		}
		if cause := sleep(ctx, time.Second); cause != nil {
			return fmt.Errorf("%w: %w", cause, err)
		}
	}
	defer o.meter.unwatch(nameOf(n))
	if code := o.Terminate(n); code != 0 {
		return fmt.Errorf("%s was asked to stop, and exited with code %d", nameOf(n), code)
	}
	return nil
}

// destroy kills a node and deletes its directory.
func (o *operator) destroy(n *cluster.Node) error {
	o.meter.unwatch(nameOf(n))
	o.Kill(n)
	return o.Empty(n)
}

// ask runs a tool against the first running node. Only ctx limits its time.
func (o *operator) ask(ctx context.Context, args ...string) error {
	return o.tool(ctx, append(args, "--addr", o.running()[0].Addr.Client, "--timeout", "0", "--yes")...)
}

// tool runs the command line.
func (o *operator) tool(ctx context.Context, args ...string) error {
	_, err := o.output(ctx, args...)
	return err
}

// output runs the command line, and returns its standard output.
func (o *operator) output(ctx context.Context, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, o.bin, args...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Start(); err != nil {
		return nil, errors.Join(context.Cause(ctx), err)
	}
	o.meter.watch(toolName, process{pid: cmd.Process.Pid})
	defer o.meter.unwatch(toolName)
	if err := cmd.Wait(); err != nil {
		return nil, errors.Join(context.Cause(ctx), fmt.Errorf("millrace %s: %w\n%s%s", strings.Join(args, " "), err, &stdout, &stderr))
	}
	return stdout.Bytes(), nil
}

// await returns the first status to which lacks has no objection. It fails if a node ends by itself.
func (o *operator) await(ctx context.Context, lacks func(admin.Status) string) (admin.Status, error) {
	for {
		if err := o.checkAlive(); err != nil {
			return admin.Status{}, err
		}
		st, err := o.Status(o.running()[0])
		why := fmt.Sprint(err)
		if err == nil || errors.Is(err, cluster.ErrUnhealthy) {
			why = lacks(st)
		}
		if why == "" {
			return st, nil
		}
		if err := sleep(ctx, statusEvery); err != nil {
			return st, fmt.Errorf("%w: %s", err, why)
		}
	}
}

func (o *operator) checkAlive() error {
	for _, n := range o.Nodes {
		if state := n.Exited(); state != nil {
			return fmt.Errorf("%s has ended by itself: %v\n%s", nameOf(n), state, o.LogTail(n, 10))
		}
	}
	return nil
}

// settle waits until the cluster is healthy, no replica is on the move, and each replica has applied all that
// was committed when the cluster became healthy. Health alone allows a replica to lag by many megabytes.
func (o *operator) settle(ctx context.Context) (admin.Status, error) {
	commits := map[uint32]uint64{}
	return o.await(ctx, func(st admin.Status) string {
		if !st.Healthy {
			return st.Why()
		}
		for _, s := range st.Shards {
			if _, known := commits[s.ID]; !known {
				commits[s.ID] = s.Commit
			}
		}
		for _, s := range st.Shards {
			behind := slices.ContainsFunc(s.Replicas, func(r admin.ReplicaStatus) bool { return r.Applied < commits[s.ID] })
			if behind || s.Unsettled != "" {
				return fmt.Sprintf("%s has not settled: %s %+v", s.Name(), s.Unsettled, s.Replicas)
			}
		}
		return ""
	})
}

// awaitJoin waits until a new node is on the map.
func (o *operator) awaitJoin(ctx context.Context, n *cluster.Node) error {
	_, err := o.await(ctx, func(st admin.Status) string {
		if slices.ContainsFunc(st.Nodes, func(s admin.NodeStatus) bool { return s.ID == n.ID() && s.Alive }) {
			return ""
		}
		return nameOf(n) + " has not joined"
	})
	return err
}

// largeShard is the shard of the large stream, in a settled cluster.
type largeShard struct {
	admin.ShardStatus
	leader, follower *cluster.Node
}

// locate waits until the cluster has settled, and returns the shard of the large stream.
func (o *operator) locate(ctx context.Context) (s largeShard, err error) {
	st, err := o.settle(ctx)
	if err != nil {
		return s, err
	}
	slot := int(kv.Slot([]byte(keyOf(large))))
	for _, shard := range st.Shards {
		if shard.ID != 0 && shard.FirstSlot <= slot && slot <= shard.LastSlot {
			s.ShardStatus = shard
		}
	}
	for _, n := range o.running() {
		if n.ID() == s.Leader {
			s.leader = n
		} else if s.Has(n.ID()) {
			s.follower = n
		}
	}
	if s.leader == nil || s.follower == nil {
		return s, fmt.Errorf("a healthy status lacks the leader or the followers of slot %d: %+v", slot, st.Shards)
	}
	return s, nil
}

// metric returns the values of one metric of a node, by their labels, such as {shard="1"}.
func (o *operator) metric(n *cluster.Node, name string) (map[string]int64, error) {
	r, err := o.Get(n, "/metrics", replyWithin)
	if err != nil {
		return nil, err
	}
	defer r.Body.Close()
	values := map[string]int64{}
	lines := bufio.NewScanner(r.Body)
	for lines.Scan() {
		series, text, _ := strings.Cut(lines.Text(), " ")
		if labels, ok := strings.CutPrefix(series, name+"{"); ok {
			v, err := strconv.ParseFloat(text, 64)
			if err != nil {
				return nil, fmt.Errorf("%s of %s: %w", series, nameOf(n), err)
			}
			values["{"+labels] = int64(v)
		}
	}
	if len(values) == 0 {
		return nil, errors.Join(fmt.Errorf("%s has no metric %s", nameOf(n), name), lines.Err())
	}
	return values, lines.Err()
}
