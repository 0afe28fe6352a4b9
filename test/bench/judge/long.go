package main

import (
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// longLoad is the load of a long row: 16 connections add random values for options.long, so that
// compactions count. Each turn has new servers, whose files are deleted after it.
type longLoad struct {
	size    int  // bytes of a value
	depth   int  // XADDs in flight on each connection
	streams int  // the XADDs go to them in turn
	single  bool // Millrace has one node, and only Redis with one copy runs beside it
	replay  bool // a consumer replays another stream meanwhile; see replay.go
}

const (
	longConns = 16
	mib       = 1 << 20
	// longSettle bounds the wait for the compactions that a turn leaves behind.
	longSettle = 15 * time.Second
)

// longRow returns the row of a long load.
func longRow(key, title string, l longLoad) row {
	turn := load{turn: func(ctx context.Context, b *bench, like *system) (sample, error) {
		dir := filepath.Join(b.dir, "long")
		defer func() { _ = os.RemoveAll(dir) }()
		s, err := b.startLike(ctx, like, dir, l.single)
		if s != nil {
			defer s.close()
		}
		if err != nil {
			return sample{}, err
		}
		return l.turn(ctx, b, s, key, dir)
	}}
	r := row{key: key, title: title, unit: " MiB/s", once: true, slow: true, long: true, load: everywhere(turn, turn)}
	if l.single {
		r.load = on(turn, millrace, redis)
	}
	return r
}

// startLike starts new servers of the same kind and binary as a running system, with their files below dir.
// Nodes of Millrace also get args. The caller closes the result unless it is nil, also after an error.
func (b *bench) startLike(ctx context.Context, like *system, dir string, single bool, args ...string) (*system, error) {
	if err := os.Mkdir(dir, 0o755); err != nil {
		return nil, err
	}
	if like.bin != "" {
		if err := os.Symlink(like.bin, filepath.Join(dir, filepath.Base(like.bin))); err != nil {
			return nil, err
		}
	}
	if !like.isMillrace() {
		return startPeer(ctx, like.key, filepath.Join(dir, like.key))
	}
	nodes := len(like.pids)
	if single {
		nodes = 1
	}
	s, err := startMillrace(filepath.Join(dir, "nodes"), nodes, like.privileged, append(b.serverArgs(), args...)...)
	if err != nil {
		return nil, err
	}
	s.key, s.routed = like.key, like.routed
	return s, s.refresh(ctx)
}

// writers returns the connections that add to the streams of a row.
func (l longLoad) writers(ctx context.Context, s *system, key string, streams int) ([]lane, error) {
	if s.js != nil {
		return natsWriters(ctx, s, names(key, streams), longConns, l.depth, l.size)
	}
	return s.lanes(ctx, longConns, names(key, streams), func(streams []string) *script {
		return addScript(len(streams), l.depth, l.size, streams, false)
	})
}

// turn measures a system that has just started, with its files below dir.
func (l longLoad) turn(ctx context.Context, b *bench, s *system, key, dir string) (sample, error) {
	m := &meter{dir: dir, pids: s.pids, size: l.size, most: s.capacity() / int64(l.size)}
	var readers []lane
	if l.replay {
		reader, entries, err := l.replayer(ctx, b, s, dir)
		if err != nil {
			return sample{}, err
		}
		defer reader.close()
		readers, m.most = []lane{reader}, m.most-entries
	}
	writers, err := l.writers(ctx, s, key, l.streams)
	if err != nil {
		return sample{}, err
	}
	defer closeLanes(writers)
	b.settleWithin(ctx, longSettle, s.pids...)
	syscall.Sync() // earlier writes must not count
	wait := b.profile(ctx, s, key, b.long)
	defer wait()
	if err := m.run(ctx, writers, readers, b.long); err != nil {
		return sample{}, err
	}
	b.settleWithin(ctx, longSettle, s.pids...)
	syscall.Sync()
	got := m.sample(m.counters())
	if l.replay {
		got.Value = float64(m.read.Load()) * float64(l.size) / mib / got.Long.Seconds
	}
	return got, nil
}

// redisMemory bounds the payload in all copies of a Redis together.
const redisMemory = 8 << 30

// capacity returns the bytes of payload that a system may get. Redis keeps them in memory, and needs
// up to a quarter more than their size. So it gets at most 40 % of the available memory.
func (s *system) capacity() int64 {
	if s.key != redis && s.key != redis3 {
		return math.MaxInt64
	}
	most := int64(redisMemory)
	if kib := fileField("/proc/meminfo", "MemAvailable:"); kib > 0 {
		most = min(most, kib<<10*4/10)
	}
	return most / int64(len(s.pids))
}

// longFigures are the figures that only the long rows have.
type longFigures struct {
	Seconds float64 `json:"seconds"` // less than options.long if memory or disk ran short
	// Whole includes the work that the servers did after the turn, but not its time.
	Whole price `json:"whole"`
	// First and Last are the first and the last tenth of the entries.
	First price `json:"first_tenth"`
	Last  price `json:"last_tenth"`
}

// price is the rate of the writers in a part of a turn, with its cost for one copy.
type price struct {
	MiBps   float64 `json:"mib_per_s"`
	CPUUS   float64 `json:"copy_cpu_us"`  // processor time for an entry
	Written float64 `json:"copy_written"` // bytes written for a byte of payload
}

// quotient returns a/b, or 0 if b is 0, because JSON has no infinity.
func quotient(a, b float64) float64 {
	if b == 0 {
		return 0
	}
	return a / b
}

// writtenBy names the counter of the bytes that the long rows write below dir.
func writtenBy(dir string) string {
	if _, ok := deviceWritten(dir); ok {
		return "the device's counter"
	}
	return "the counters of the server processes"
}

// longTable has a line for each system in each long row. It is empty if there is no such row.
func (r *result) longTable() string {
	t := [][]string{{"row", "system", "seconds", "written, MiB/s", "by Redis's", "processor, µs", "by Redis's", "bytes for a byte",
		"first / last tenth: MiB/s", "bytes for a byte"}}
	for _, m := range r.Rows {
		for _, s := range r.Systems {
			f := m.Medians[s.Key].Long
			if f == nil {
				continue
			}
			rate, cpu := "", ""
			if base := m.Medians[redis].Long; base != nil {
				rate, cpu = number(quotient(f.Whole.MiBps, base.Whole.MiBps)), number(quotient(f.Whole.CPUUS, base.Whole.CPUUS))
			}
			t = append(t, []string{m.Key, s.Key, number(f.Seconds), number(f.Whole.MiBps), rate, number(f.Whole.CPUUS), cpu, number(f.Whole.Written),
				number(f.First.MiBps) + " / " + number(f.Last.MiBps), number(f.First.Written) + " / " + number(f.Last.Written)})
		}
	}
	if len(t) == 1 {
		return ""
	}
	return fmt.Sprintf("\n## Long rows\n\nProcessor time is for one copy of an entry. Bytes are written to disk for one copy of a byte of payload, by %s.\n\n%s", r.WrittenBy, markdown(t))
}
