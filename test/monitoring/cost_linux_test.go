package monitoring

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"millrace/admin"
	"millrace/internal/base/tick"
	"millrace/resp"
	"millrace/test/cluster"
)

var (
	costStreams = flag.Int("cost-streams", 0, "streams for TestCost; without them it is skipped")
	costPairs   = flag.Int("cost-pairs", 5, "pairs of runs with and without watching, in TestCost")
)

const (
	costGroups = 1000
	// benchTime is the length of one run of a pair.
	benchTime = 3 * time.Second
	// censusInterval is the time between two counts of a shard, with the tick that begins the next one.
	censusInterval = 11 * time.Second
	metricsPage    = "/metrics"
	streamsPage    = "/ui/streams?sort=lag&desc=true"
)

// TestCost prints the costs of watching three nodes beside their bounds: first with the few streams of a benchmark, and then
// with many. It fails if a count is wrong. A time beyond its bound is only marked, because it depends on the machine.
func TestCost(t *testing.T) {
	if *costStreams == 0 {
		t.Skip("make monitoring-cost runs it")
	}
	m := meter{t, start(t, "--metrics-streams", "many:*")}
	m.bench("--count", "1000", "--remove=false")
	idle := m.idleCores(censusInterval)
	m.fewStreams(idle)
	m.fill()
	m.manyStreams(idle)
}

// meter measures a cluster.
type meter struct {
	t *testing.T
	*cluster.Cluster
}

// row prints a measurement beside its bound.
func row(name, value, bound string, holds bool) {
	verdict := "holds"
	if !holds {
		verdict = "BEYOND"
	}
	fmt.Printf("%-58s %-28s %-14s %s\n", name, value, bound, verdict)
}

func (m meter) fewStreams(idle []float64) {
	fmt.Println("With the streams of a benchmark:")
	scrape := m.fetch(metricsPage, 200)
	row("a scrape: p95, processor time", scrape.String(), "50 ms", scrape.p95 <= 50*time.Millisecond)

	pairs := m.pairs(func() { m.getAll(metricsPage) }, time.Second, "--cluster-aware")
	rate := spreadOf(pairs, func(p pair) float64 { return p.with.Rate / p.without.Rate })
	row("XADD rate, scraped each second, of the rate without", rate.String(), "0.99", rate.median >= 0.99)

	// Two runs differ by more than 1 %, so the overhead is taken from processor time. All work of an idle node counts
	// as overhead: census and history, but also heartbeats and gossip.
	busy := spreadOf(pairs, func(p pair) float64 { return p.without.cores }).median
	for _, every := range []time.Duration{time.Second, 15 * time.Second} {
		part := 100 * float64(len(m.Nodes)) * scrape.cpu.Seconds() / every.Seconds() / busy
		row(fmt.Sprintf("scrapes each %v, of the processor time under load", every), fmt.Sprintf("%.2f %% of %.2f cores", part, busy), "1 %", part < 1)
	}
	part := 100 * sum(idle) / busy
	row("all work of idle nodes, of the processor time under load", fmt.Sprintf("%.2f %%", part), "1 %", part < 1)
}

func (m meter) manyStreams(idle []float64) {
	fmt.Printf("With %s more streams and %s groups:\n", admin.Number(int64(*costStreams)), admin.Number(costGroups))
	keys, _ := strconv.Atoi(connect(m.t, m.Nodes[0])("DBSIZE"))
	eventually(m.t, "the totals equal DBSIZE", func() bool {
		return m.total("millrace_keys") == keys && m.total("millrace_streams") == keys && m.total("millrace_groups") == costGroups
	})
	row("streams in the totals of the census", strconv.Itoa(keys), "DBSIZE", true)

	cores := m.idleCores(2 * censusInterval)
	for i := range cores {
		cores[i] -= idle[i]
	}
	most := 100 * slices.Max(cores)
	row("census of the busiest node", fmt.Sprintf("%.2f %% of a core", most), "2 %", most <= 2)

	for _, page := range []string{streamsPage, "/ui/streams?match=99", "/ui/groups?sort=lag&desc=true"} {
		list := m.fetch(page, 40)
		row(page+": p95, processor time", list.String(), "300 ms", list.p95 < 300*time.Millisecond)
	}
	scrape := m.fetch(metricsPage, 40)
	row("a scrape: p95, processor time", scrape.String(), "50 ms", scrape.p95 <= 50*time.Millisecond)
	m.series()

	pairs := m.pairs(func() { m.get(m.Nodes[0], streamsPage) }, 2*time.Second, "--clients", "8", "--depth", "1")
	p99 := spreadOf(pairs, func(p pair) float64 { return p.with.Latency.P99 / p.without.Latency.P99 })
	row("XADD's p99 with an open list, of the p99 without", p99.String(), "1.1", p99.median <= 1.1)
}

// fill makes the many streams. Each has an entry, and the first ones have a group.
func (m meter) fill() {
	conn := dial(m.t, m.Nodes[0])
	for from := 0; from < *costStreams; from += costGroups {
		var commands [][]string
		for i := from; i < min(from+costGroups, *costStreams); i++ {
			commands = append(commands, []string{"XADD", fmt.Sprint("many:", i), "*", "f", "v"})
			if i < costGroups {
				commands = append(commands, []string{"XGROUP", "CREATE", fmt.Sprint("many:", i), "g", "0"})
			}
		}
		failed := func(v resp.Value) bool { return v.IsErr() && !bytes.HasPrefix(v.Str, []byte("BUSYGROUP")) }
		eventually(m.t, "the streams are made", func() bool { // a second entry after an election does no harm
			replies, err := conn.Pipeline(commands...)
			return err == nil && !slices.ContainsFunc(replies, failed)
		})
	}
}

// series checks the size of each node's scrape.
func (m meter) series() {
	streams, groups, size := 0, 0, 0
	for _, n := range m.Nodes {
		page := get(n.Addr.HTTP, metricsPage)
		streams = max(streams, strings.Count(page, "\nmillrace_stream_entries{"))
		groups = max(groups, strings.Count(page, "\nmillrace_group_pending{"))
		size = max(size, len(page))
	}
	row("streams and groups with series, on one node", fmt.Sprintf("%d, %d", streams, groups), "1000, 2000", streams <= 1000 && groups <= 2000)
	row("size of a scrape", admin.Size(uint64(size)), "2 MiB", size <= 2<<20)
	if streams == 0 || streams > 1000 || groups > 2000 || size > 2<<20 {
		m.t.Fail()
	}
}

// total returns a metric without labels, added up over all nodes.
func (m meter) total(metric string) (total int) {
	for _, n := range m.Nodes {
		total += int(numberAfter(get(n.Addr.HTTP, metricsPage), metric+" "))
	}
	return total
}

// seconds returns the processor time of each node so far.
func (m meter) seconds() (all []float64) {
	const ticksPerSecond = 100 // USER_HZ
	for _, n := range m.Nodes {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", n.PID()))
		if err != nil {
			m.t.Fatal(err)
		}
		fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
		user, _ := strconv.Atoi(fields[11])
		system, _ := strconv.Atoi(fields[12])
		all = append(all, float64(user+system)/ticksPerSecond)
	}
	return all
}

// cores returns the part of a core that each node uses while work runs.
func (m meter) cores(work func()) []float64 {
	before, began := m.seconds(), time.Now()
	work()
	used := m.seconds()
	for i := range used {
		used[i] = (used[i] - before[i]) / time.Since(began).Seconds()
	}
	return used
}

func (m meter) idleCores(d time.Duration) []float64 { return m.cores(func() { time.Sleep(d) }) }

func sum(values []float64) (total float64) {
	for _, v := range values {
		total += v
	}
	return total
}

// get fetches a page with gzip, as Prometheus and browsers do. It does not unpack it: they have machines of their own.
func (m meter) get(n *cluster.Node, page string) {
	req, _ := http.NewRequest("GET", "http://"+n.Addr.HTTP+page, nil)
	req.Header.Set("Accept-Encoding", "gzip")
	r, err := http.DefaultClient.Do(req)
	if err != nil {
		m.t.Error(err)
		return
	}
	defer r.Body.Close()
	if _, err = io.Copy(io.Discard, r.Body); err != nil || r.StatusCode != http.StatusOK {
		m.t.Errorf("%s: %s, %v", page, r.Status, err)
	}
}

func (m meter) getAll(page string) {
	for _, n := range m.Nodes {
		m.get(n, page)
	}
}

// fetched is the cost of a page.
type fetched struct {
	p95 time.Duration
	cpu time.Duration // of all nodes, for one request
}

func (f fetched) String() string {
	return admin.Seconds(f.p95.Seconds()) + ", " + admin.Seconds(f.cpu.Seconds())
}

func (m meter) fetch(page string, times int) fetched {
	before, took := sum(m.seconds()), make([]time.Duration, times)
	for i := range took {
		began := time.Now()
		m.get(m.Nodes[0], page)
		took[i] = time.Since(began)
	}
	slices.Sort(took)
	seconds := (sum(m.seconds()) - before) / float64(times)
	return fetched{p95: took[times*95/100-1], cpu: time.Duration(seconds * float64(time.Second))}
}

// benchRun is a part of the report of millrace bench.
type benchRun struct {
	Rate    float64
	Latency struct {
		P99 float64 `json:"p99_ns"`
	}
	cores float64 // that all nodes used
}

func (m meter) bench(args ...string) (r benchRun) {
	args = append([]string{"bench", "-o", "json", "--maxlen", "1000", "--addr", strings.Join(m.Addrs(), ",")}, args...)
	r.cores = sum(m.cores(func() {
		out := run(m.t, "", binary, args...)
		if err := json.Unmarshal([]byte(out[max(strings.Index(out, "{"), 0):]), &r); err != nil { // progress comes first
			m.t.Fatal(err, out)
		}
	}))
	return r
}

type pair struct{ with, without benchRun }

// pairs runs a benchmark with and without calls of watch. The two take turns at being first, so that a drift favours neither.
func (m meter) pairs(watch func(), every time.Duration, args ...string) []pair {
	args = append(args, "--duration", benchTime.String())
	watched := func() benchRun {
		ctx, stop := context.WithCancel(m.t.Context())
		var watcher sync.WaitGroup
		defer watcher.Wait()
		defer stop()
		watcher.Go(func() {
			for wait := every / 4; tick.Sleep(ctx, wait); wait = every {
				watch()
			}
		})
		return m.bench(args...)
	}
	pairs := make([]pair, *costPairs)
	for i := range pairs {
		if p := &pairs[i]; i%2 == 0 {
			p.without, p.with = m.bench(args...), watched()
		} else {
			p.with, p.without = watched(), m.bench(args...)
		}
	}
	return pairs
}

// spread describes a number that each pair has.
type spread struct{ least, median, most float64 }

func (s spread) String() string { return fmt.Sprintf("%.3f (%.2f to %.2f)", s.median, s.least, s.most) }

func spreadOf(pairs []pair, number func(pair) float64) spread {
	sorted := slices.SortedFunc(slices.Values(pairs), func(a, b pair) int { return cmp.Compare(number(a), number(b)) })
	return spread{number(sorted[0]), number(sorted[len(sorted)/2]), number(sorted[len(sorted)-1])}
}
