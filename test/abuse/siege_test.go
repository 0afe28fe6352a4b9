package abuse

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

// The data that patterns ask for. There is one stream, string and so on for each of targets.
const (
	targets = 6
	group   = "g"
	member  = "c" // the consumer to which all entries of the streams are pending
	names   = 20_000
)

// siege is a cluster with data that is worth an attack.
type siege struct {
	t     *testing.T
	c     *cluster.Cluster
	bytes int   // of the entries of each stream
	rest  int64 // resident memory before the first pattern
}

// fill writes the data, and notes how much memory the nodes have then.
func (s *siege) fill() {
	s.fillAt(s.c.Nodes[0].Addr.Client)
	s.rest = 0
	for _, n := range s.c.Nodes {
		s.rest = max(s.rest, memoryOf(n, "VmRSS:"))
	}
}

// fillAt writes the data to the server at addr.
func (s *siege) fillAt(addr string) {
	cl := redis.NewClient(&redis.Options{Addr: addr, ReadTimeout: time.Minute, MaxRetries: -1})
	defer cl.Close()
	ctx := context.Background()
	run := func(cmds [][]any) {
		for len(cmds) > 0 {
			n := min(len(cmds), 100)
			pipe := cl.Pipeline()
			for _, c := range cmds[:n] {
				pipe.Do(ctx, c...)
			}
			if _, err := pipe.Exec(ctx); err != nil && err != redis.Nil {
				s.t.Fatalf("prepare: %v", err)
			}
			cmds = cmds[n:]
		}
	}
	const entry = 10 << 10
	value, small := strings.Repeat("v", entry), strings.Repeat("s", 20)
	for i := range targets {
		var cmds [][]any
		for range s.bytes / entry {
			cmds = append(cmds, []any{"XADD", fmt.Sprint("stream", i), "*", "f", value})
		}
		cmds = append(cmds, []any{"XGROUP", "CREATE", fmt.Sprint("stream", i), group, "0"})
		for range s.bytes/entry/100 + 1 {
			cmds = append(cmds, []any{"XREADGROUP", "GROUP", group, member, "COUNT", 100, "STREAMS", fmt.Sprint("stream", i), ">"})
		}
		for range s.bytes / entry {
			cmds = append(cmds, []any{"XADD", fmt.Sprint("little", i), "*", "a", "1", "b", "2", "c", "3"})
		}
		for k := range 8 {
			cmds = append(cmds, []any{"SET", fmt.Sprint("{", i, "}string", k), strings.Repeat("x", 1<<20)})
		}
		for k := range 100 {
			hash, set := []any{"HSET", fmt.Sprint("hash", i)}, []any{"ZADD", fmt.Sprint("zset", i)}
			for f := range 100 {
				hash = append(hash, fmt.Sprint(small, k*100+f), value[:200])
				set = append(set, f, fmt.Sprint(small, k*100+f))
			}
			cmds = append(cmds, hash, set)
		}
		run(cmds)
	}
	var cmds [][]any
	for i := range names {
		cmds = append(cmds, []any{"SET", fmt.Sprint(small, small, small, i), ""})
	}
	run(cmds)
}

// awaitFree waits until the nodes have given back the memory of a pattern. It returns a complaint
// if they do not.
func (s *siege) awaitFree() string {
	most := max(s.rest*5/4, *budget<<20*3/4)
	for deadline := time.Now().Add(free); ; time.Sleep(500 * time.Millisecond) {
		held := int64(0)
		for _, n := range s.c.Nodes {
			held = max(held, memoryOf(n, "VmRSS:"))
		}
		if held <= most {
			return ""
		}
		if time.Now().After(deadline) {
			return fmt.Sprintf("a node still has %d MiB of resident memory after %v, want at most %d", held>>20, free, most>>20)
		}
	}
}

// restart stops and starts all nodes, and looks for the data.
func (s *siege) restart(g *guest) {
	for _, n := range s.c.Nodes {
		if code := s.c.Terminate(n); code != 0 {
			s.t.Errorf("node %d ended with %d", n.Index+1, code)
		}
	}
	var wg sync.WaitGroup
	for _, n := range s.c.Nodes {
		wg.Go(func() {
			if err := s.c.Launch(n); err != nil {
				s.t.Error(err)
			}
		})
	}
	wg.Wait()
	s.c.WaitHealthy()
	cl := redis.NewClient(&redis.Options{Addr: s.c.Nodes[0].Addr.Client, ReadTimeout: time.Minute})
	defer cl.Close()
	if n, err := cl.XLen(context.Background(), guestStream).Result(); err != nil || n < g.added.Load() {
		s.t.Errorf("%d entries are there after a restart, but %d were acknowledged: %v", n, g.added.Load(), err)
	}
	for i := range targets {
		if n, err := cl.XLen(context.Background(), fmt.Sprint("stream", i)).Result(); err != nil || int(n) < s.bytes/(10<<10) {
			s.t.Errorf("stream%d has %d entries after a restart: %v", i, n, err)
		}
	}
}
