package placement

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"flag"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"millrace/test/cluster"
)

var busyFor = flag.Duration("busy-for", 0, "run TestBusyMachineKeepsLeaders for this time")

// The work beside the nodes of TestBusyMachineKeepsLeaders.
const (
	spinnersPerProcessor = 4
	diskWriters          = 2
	diskWriteBytes       = 16 << 20 // between two syncs
	diskFileBytes        = 256 << 20
)

// TestBusyMachineKeepsLeaders writes to three nodes while other work keeps the processors and the disk busy. No shard
// may have an election, except one for each transfer that balances the leaders. make busy-drill runs it.
func TestBusyMachineKeepsLeaders(t *testing.T) {
	if *busyFor == 0 {
		t.Skip("needs -busy-for: see make busy-drill")
	}
	c := cluster.Start(t, cluster.Options{Shards: 8, Args: []string{"--log-format", "json"}})
	cluster.WaitReplicas(t, c, 3)
	before := unrequestedTerms(t, c)
	l := cluster.StartLoad("busy", 64, slices.Repeat(c.Addrs(), 4)...)
	occupyMachine(t, *busyFor)
	l.End(t, c)
	if errs := l.Errors(); len(errs) > 0 {
		t.Logf("%d writes failed, the first with: %v", len(errs), errs[0])
	}
	for id, terms := range unrequestedTerms(t, c) {
		if n := terms - before[id]; n > 0 {
			t.Errorf("shard %d had %d elections that no transfer asked for", id, n)
		}
	}
}

// unrequestedTerms returns the term of each shard, less the transfers of its leadership.
func unrequestedTerms(t *testing.T, c *cluster.Cluster) (terms map[uint32]int) {
	read := func() map[uint32]int {
		out := map[uint32]int{}
		for _, s := range c.HealthyStatus(c.Nodes[0]).Shards {
			out[s.ID] = int(s.Term)
		}
		return out
	}
	var transfers []uint32
	cluster.Eventually(t, "two seconds without an election", func() bool {
		terms, transfers = read(), nil
		time.Sleep(2 * time.Second) // a transfer is logged after its election
		for _, n := range c.Nodes {
			transfers = append(transfers, loggedTransfers(t, n)...)
		}
		return maps.Equal(terms, read())
	})
	for _, id := range transfers {
		terms[id]--
	}
	t.Logf("%d transfers so far; terms without them, by shard: %v", len(transfers), terms)
	return terms
}

// loggedTransfers returns the shard of each transfer that a node has completed as the controller.
func loggedTransfers(t *testing.T, n *cluster.Node) (shards []uint32) {
	f, err := os.Open(n.Dir + ".log")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for s := bufio.NewScanner(f); s.Scan(); {
		var line struct {
			Msg, Step string
			Shard     uint32
		}
		if json.Unmarshal(s.Bytes(), &line) == nil && line.Msg == "placement step taken" && line.Step == "transfer" {
			shards = append(shards, line.Shard)
		}
	}
	return shards
}

// occupyMachine keeps all processors and the disk of the test's directory busy for the time d.
func occupyMachine(t *testing.T, d time.Duration) {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	// Each spinner needs a thread of its own, or it would compete with the writers of this test instead of the nodes.
	spinners := spinnersPerProcessor * runtime.NumCPU()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + spinners))
	var wg sync.WaitGroup
	for range spinners {
		wg.Go(func() {
			for ctx.Err() == nil { //nolint:revive // it is meant to spin
			}
		})
	}
	for range diskWriters {
		path := filepath.Join(t.TempDir(), "busy")
		wg.Go(func() {
			if err := rewrite(ctx, path); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
}

// rewrite writes and syncs a file again and again, until ctx ends.
func rewrite(ctx context.Context, path string) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	block := make([]byte, diskWriteBytes)
	rand.Read(block) // a disk may skip zeros
	for at := int64(0); err == nil && ctx.Err() == nil; at = (at + diskWriteBytes) % diskFileBytes {
		if _, err = f.WriteAt(block, at); err == nil {
			err = f.Sync()
		}
	}
	return errors.Join(err, f.Close())
}
