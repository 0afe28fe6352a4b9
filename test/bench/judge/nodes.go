package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"millrace/admin"
)

// clusterSizes are the numbers of nodes, and of shards, of row nodes. Its result compares the first two.
var clusterSizes = []int{3, 6, 9}

const (
	partitionsPerNode = 4
	clientsPerNode    = 4
	// deepBatch is the number of XADDs in flight for a client of row nodes-deep, so that each of nine shards gets dozens at once.
	deepBatch = 250
)

// clusterFigures are the costs of one entry in a cluster. Each figure of the busiest node is the greatest of any node.
type clusterFigures struct {
	Nodes           int     `json:"nodes"`
	Rate            float64 `json:"rate"`   // entries a second
	CPUUS           float64 `json:"cpu_us"` // of all nodes and the kernel's threads together
	BusiestCPUUS    float64 `json:"busiest_cpu_us"`
	BusiestDiskB    float64 `json:"busiest_disk_b"`    // written
	BusiestNetworkB float64 `json:"busiest_network_b"` // sent and received, to clients and to other nodes
	// The greatest distances from the mean, in percent of it.
	EntrySpread float64 `json:"entry_spread"` // of the entries of a shard
	CPUSpread   float64 `json:"cpu_spread"`   // of the processor time of a node
}

// nodesTurn measures one partitioned stream on a new cluster of each size. Each client has depth XADDs in flight.
func nodesTurn(depth int) func(context.Context, *bench, *system) (sample, error) {
	return func(ctx context.Context, b *bench, like *system) (got sample, err error) {
		for _, nodes := range clusterSizes {
			f, err := b.measureCluster(ctx, like, nodes, depth)
			if err != nil {
				return sample{}, fmt.Errorf("%d nodes: %w", nodes, err)
			}
			b.say("  %d nodes: %s entries/s, %s µs of processor each", nodes, number(f.Rate), number(f.CPUUS))
			got.Clusters = append(got.Clusters, f)
		}
		got.Value = got.Clusters[1].CPUUS / got.Clusters[0].CPUUS
		return got, nil
	}
}

func (b *bench) measureCluster(ctx context.Context, like *system, nodes, depth int) (f clusterFigures, err error) {
	dir := filepath.Join(b.dir, like.key, "sized") // beside the binary of the other rows
	defer func() { _ = os.RemoveAll(dir) }()
	s, err := startMillrace(dir, nodes, like.privileged, append(b.serverArgs(), "--shards", strconv.Itoa(nodes), "--memory", memoryBudget)...)
	if err != nil {
		return f, err
	}
	defer s.close()
	if err := within(ctx, time.Minute, func() error { return s.leadersEven(ctx) }); err != nil {
		return f, err
	}
	if err := s.partition(ctx, nodes*partitionsPerNode); err != nil {
		return f, err
	}
	clients := nodes * clientsPerNode
	lanes, err := openLanes(clients, keyedScript([]string{partitionedName}, depth).onAllNodes(ctx, s, clients))
	if err != nil {
		return f, err
	}
	defer closeLanes(lanes)
	b.settleWithin(ctx, longSettle, s.pids...)
	before, err := s.nodeCounters(ctx)
	if err != nil {
		return f, err
	}
	turn := b.long / time.Duration(len(clusterSizes))
	defer b.profile(ctx, s, fmt.Sprintf("nodes-%dx%d", nodes, depth), turn)()
	got, err := drive(ctx, s.pids, lanes, turn)
	if err != nil {
		return f, err
	}
	after, err := s.nodeCounters(ctx)
	if err != nil {
		return f, err
	}
	partitions, err := s.partitions(ctx)
	if err != nil {
		return f, err
	}
	byShard := map[int64]float64{}
	for _, p := range partitions {
		byShard[field(p, "shard").Int] += float64(field(p, "length").Int)
	}
	if len(byShard) != nodes {
		return f, fmt.Errorf("the partitions are on %d shards", len(byShard))
	}
	f = clusterCosts(before, after, slices.Collect(maps.Values(byShard)))
	f.Rate = got.Value
	f.CPUUS += got.KernelUS // no single node can be charged with it
	return f, nil
}

// leadersEven returns nil once each node leads one shard.
func (s *system) leadersEven(ctx context.Context) error {
	v, err := s.ask(ctx, "MILLRACE", "STATUS")
	if err != nil {
		return err
	}
	var st admin.Status
	if err := json.Unmarshal(v.Str, &st); err != nil {
		return err
	}
	leaders := map[string]bool{}
	for _, shard := range st.Shards {
		if shard.ID > 0 && shard.Leader != "" { // the meta group has no slots
			leaders[shard.Leader] = true
		}
	}
	if len(leaders) < len(s.addrs) {
		return fmt.Errorf("only %d nodes lead a shard", len(leaders))
	}
	return nil
}

// nodeCounter is the usage of one node so far.
type nodeCounter struct {
	usage
	networkB float64
}

func (s *system) nodeCounters(ctx context.Context) ([]nodeCounter, error) {
	var all []nodeCounter
	for i, addr := range s.httpAddrs {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/metrics", nil)
		if err != nil {
			return nil, err
		}
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			return nil, err
		}
		page, err := io.ReadAll(res.Body)
		res.Body.Close()
		if err != nil {
			return nil, err
		}
		all = append(all, nodeCounter{used(s.pids[i : i+1]), networkBytes(string(page))})
	}
	return all, nil
}

// networkBytes adds up the bytes that a page of metrics counts for clients and other nodes.
func networkBytes(page string) (total float64) {
	for line := range strings.Lines(page) {
		if strings.HasPrefix(line, "millrace_network_bytes_total{") || strings.HasPrefix(line, "millrace_peer_bytes_total{") {
			words := strings.Fields(line)
			n, _ := strconv.ParseFloat(words[len(words)-1], 64)
			total += n
		}
	}
	return total
}

// clusterCosts returns the figures of a load from the counters of each node, and the entries that each shard has got.
func clusterCosts(before, after []nodeCounter, entriesByShard []float64) clusterFigures {
	f, entries := clusterFigures{Nodes: len(after), EntrySpread: spread(entriesByShard)}, sum(entriesByShard)
	var cpu []float64
	for i, now := range after {
		use := now.since(before[i].usage)
		cpu = append(cpu, us(use.cpu)/entries)
		f.BusiestDiskB = max(f.BusiestDiskB, float64(use.written)/entries)
		f.BusiestNetworkB = max(f.BusiestNetworkB, (now.networkB-before[i].networkB)/entries)
	}
	f.CPUUS, f.BusiestCPUUS, f.CPUSpread = sum(cpu), slices.Max(cpu), spread(cpu)
	return f
}

func sum(all []float64) (total float64) {
	for _, x := range all {
		total += x
	}
	return total
}

// spread returns the greatest distance of a number from the mean of all, in percent of the mean.
func spread(all []float64) (percent float64) {
	mean := sum(all) / float64(len(all))
	for _, x := range all {
		percent = max(percent, 100*quotient(math.Abs(x-mean), mean))
	}
	return percent
}

// clusterTable shows the clusters of the rows nodes and nodes-deep. It is empty if neither was measured.
func (r *result) clusterTable() string {
	t := [][]string{{"row", "nodes", "entries/s", "µs, all nodes", "µs, busiest", "bytes to disk, busiest", "network bytes, busiest", "spread of entries", "spread of µs"}}
	for _, m := range r.Rows {
		for _, f := range m.Medians[millrace].Clusters {
			t = append(t, []string{m.Key, strconv.Itoa(f.Nodes), number(f.Rate), number(f.CPUUS), number(f.BusiestCPUUS), number(f.BusiestDiskB),
				number(f.BusiestNetworkB), number(f.EntrySpread) + " %", number(f.CPUSpread) + " %"})
		}
	}
	if len(t) == 1 {
		return ""
	}
	return "\n## Growth with nodes: the costs of one entry\n\n" + markdown(t)
}
