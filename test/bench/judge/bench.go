package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
)

// bench owns the servers of a run.
type bench struct {
	*options
	dir     string
	began   time.Time
	systems []*system // Millrace is the first

	histories []*history // at most one for each system and number of nodes
}

func (b *bench) close() {
	for _, h := range b.histories {
		h.close()
	}
	for _, s := range b.systems {
		s.close()
	}
}

// start starts Millrace and its peers, one after another.
func (b *bench) start(ctx context.Context) error {
	name := "Millrace, three copies"
	if b.single {
		name = "Millrace, one copy"
	}
	if err := b.startCluster(millrace, name, b.server, false); err != nil {
		return err
	}
	for i, bin := range list(b.before) {
		key := before
		if i > 0 {
			key += strconv.Itoa(i + 1)
		}
		b.say("%s is %s", key, bin)
		name := "Millrace " + key
		if b.beforeCaps {
			name += ", capabilities kept"
		}
		if err := b.startCluster(key, name, bin, b.beforeCaps); err != nil {
			return err
		}
	}
	for _, key := range list(b.peers) {
		s, err := startPeer(ctx, key, filepath.Join(b.dir, key))
		if s != nil {
			b.systems = append(b.systems, s)
		}
		if err != nil {
			return fmt.Errorf("start %s: %w", key, err)
		}
	}
	return nil
}

// list splits the value of a flag at its commas.
func list(flag string) []string {
	return strings.FieldsFunc(flag, func(r rune) bool { return r == ',' })
}

// startPeer starts a system other than Millrace. The names of its files begin with dir.
func startPeer(ctx context.Context, key, dir string) (*system, error) {
	switch key {
	case redis:
		return startRedis(ctx, dir, 0)
	case redis3:
		return startRedis(ctx, dir, 2)
	case nats:
		return startNATS(ctx, dir)
	}
	return nil, fmt.Errorf("there is no such system, only %s", strings.Join(systemKeys, ", "))
}

// serverArgs returns the arguments of the nodes of Millrace.
func (b *bench) serverArgs() []string {
	if b.profiles != "" {
		return []string{"--enable-flush", "--pprof"}
	}
	return []string{"--enable-flush"}
}

// startCluster starts the nodes of Millrace as the system with the given key. Their binary is built
// if bin is empty.
func (b *bench) startCluster(key, name, bin string, privileged bool) error {
	dir := filepath.Join(b.dir, key)
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	if bin != "" {
		bin, err := filepath.Abs(bin)
		if err != nil {
			return err
		}
		if err := os.Symlink(bin, filepath.Join(dir, serverName)); err != nil {
			return err
		}
	}
	nodes := clusterNodes
	if b.single {
		nodes = 1
	}
	s, err := startMillrace(filepath.Join(dir, "nodes"), nodes, privileged, b.serverArgs()...)
	if err != nil {
		return err
	}
	s.key, s.name, s.routed = key, name, !b.anyNode
	b.systems = append(b.systems, s)
	return nil
}

// measured is a row with the results of all systems that ran it.
type measured struct {
	Key     string              `json:"key"`
	Title   string              `json:"title"`
	Unit    string              `json:"unit"`
	Medians map[string]sample   `json:"medians"` // by the key of the system
	Turns   map[string][]sample `json:"turns"`
	Failed  map[string]string   `json:"failed,omitempty"` // the last error, if a turn failed
	row     *row
}

// measure runs all turns of a row. A turn that fails is reported and left out.
func (b *bench) measure(ctx context.Context, r *row) (measured, error) {
	m := measured{Key: r.key, Title: r.title, Unit: r.unit, Medians: map[string]sample{}, Turns: map[string][]sample{}, Failed: map[string]string{}, row: r}
	var active []*system
	for _, s := range b.systems {
		l := r.load(s)
		if l.turn == nil {
			continue
		}
		if l.setup != nil {
			if err := b.attempt(ctx, s, func() error { return l.setup(ctx, b, s) }); err != nil {
				b.fail(&m, s, err)
				continue
			}
		}
		active = append(active, s)
	}
	rounds := b.rounds
	if r.once {
		rounds = 1
	}
	for round := range rounds {
		for i := range active {
			s := active[(i+round)%len(active)] // no system is always the first
			b.settle(ctx)
			err := b.attempt(ctx, s, func() error {
				if !r.long { // a long row profiles its own servers
					wait := b.profile(ctx, s, r.key, b.duration)
					defer wait()
				}
				got, err := r.load(s).turn(ctx, b, s)
				if err == nil {
					m.Turns[s.key] = append(m.Turns[s.key], got)
					b.say("%-14s round %d  %-9s %s", r.key, round+1, s.key, r.show(got))
				}
				return err
			})
			if err != nil {
				b.fail(&m, s, err)
			}
		}
	}
	for _, s := range active {
		if err := s.clear(ctx); err != nil && ctx.Err() == nil {
			b.say("%s: remove the data of row %s: %v", s.key, r.key, err)
		}
		if turns := m.Turns[s.key]; len(turns) > 0 {
			m.Medians[s.key] = median(turns)
		}
	}
	return m, context.Cause(ctx)
}

// attempt refreshes the leaders of s and calls f.
func (b *bench) attempt(ctx context.Context, s *system, f func() error) error {
	if err := s.refresh(ctx); err != nil {
		return err
	}
	return f()
}

func (b *bench) fail(m *measured, s *system, err error) {
	m.Failed[s.key] = err.Error()
	b.say("%-14s %s failed: %v", m.Key, s.key, err)
}

// say reports progress on standard error, so that standard output has the table only.
func (b *bench) say(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "%4.0f s  "+format+"\n", append([]any{time.Since(b.began).Seconds()}, args...)...)
}

// Before a turn, the servers should have finished the background work of the turns before,
// such as compactions. They count as quiet below quietShare of a processor.
const (
	quietShare = 0.12
	quietLook  = 200 * time.Millisecond
	// A turn begins after quietTurns times its length in any case.
	quietTurns = 2
)

func (b *bench) settle(ctx context.Context) { b.settleWithin(ctx, quietTurns*b.duration) }

// settleWithin waits until the servers of all systems and the processes pids are quiet, for at most limit.
func (b *bench) settleWithin(ctx context.Context, limit time.Duration, pids ...int) {
	pids = slices.Clone(pids)
	for _, s := range b.systems {
		pids = append(pids, s.pids...)
	}
	for _, h := range b.histories {
		pids = append(pids, h.pids...)
	}
	for deadline := time.Now().Add(limit); time.Now().Before(deadline); {
		before, began := used(pids), time.Now()
		if pause(ctx, quietLook) != nil || float64(used(pids).since(before).cpu)/float64(time.Since(began)) < quietShare {
			return
		}
	}
}

// clear removes all data.
func (s *system) clear(ctx context.Context) error {
	if s.js != nil {
		return s.js.clear(ctx)
	}
	c, err := s.dial(ctx, s.addrs[0])
	if err != nil {
		return err
	}
	defer c.Close()
	return c.Command("FLUSHALL")
}

// parallel calls f for each number below n, on up to 16 goroutines.
func parallel(n int, f func(i int) error) error {
	var g errgroup.Group
	g.SetLimit(16)
	for i := range n {
		g.Go(func() error { return f(i) })
	}
	return g.Wait()
}
