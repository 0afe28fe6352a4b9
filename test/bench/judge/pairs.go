package main

import (
	"bytes"
	"context"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"

	"millrace/internal/bench/wire"
	"millrace/resp"
)

// turnFunc measures one turn of a load.
type turnFunc = func(context.Context, *bench, *system) (sample, error)

// paired returns a turn that measures a feature, and a plain load to compare it with. The two take turns in being first.
func paired(feature, plain turnFunc) turnFunc {
	turns := map[*system]int{}
	return func(ctx context.Context, b *bench, s *system) (sample, error) {
		var got [2]sample
		turns[s]++
		for n := range got {
			i := (turns[s] + n) % len(got)
			b.settle(ctx)
			var err error
			if got[i], err = [...]turnFunc{feature, plain}[i](ctx, b, s); err != nil {
				return sample{}, err
			}
		}
		got[0].Plain, got[0].ByPlain = got[1].Value, got[0].Value/got[1].Value
		return got[0], nil
	}
}

// pairTable shows the paired rows. It is empty if there is none.
func (r *result) pairTable() string {
	t := [][]string{{"row", "result", "plain load", "times the plain load"}}
	for _, m := range r.Rows {
		if s := m.Medians[millrace]; s.Plain > 0 {
			t = append(t, []string{m.Key, number(s.Value) + m.Unit, number(s.Plain) + m.Unit, number(s.ByPlain)})
		}
	}
	if len(t) == 1 {
		return ""
	}
	return "\n## Features beside plain loads\n\n" + markdown(t)
}

const (
	keyField = "k"
	keyCount = 10_000
	// keyedDepth is the usual number of XADDs in a batch of keyedScript.
	keyedDepth = 16

	partitionedName = "bench-partitioned"
	partitionCount  = 12
	orderedName     = "bench-ordered"
)

// keyedScript builds one XADD for each key, in batches of depth. Of several streams, a key gets the one with the number of its partition.
func keyedScript(streams []string, depth int) *script {
	value, i := string(make([]byte, valueBytes)), 0
	sc := newScript(keyCount/depth, depth, "$", func(dst []byte) []byte {
		i++
		key := "c" + strconv.Itoa(i)
		stream := streams[crc32.ChecksumIEEE([]byte(key))%uint32(len(streams))]
		return wire.Request(dst, "XADD", stream, "*", keyField, key, "v", value)
	})
	sc.size = valueBytes
	return sc
}

// openLanes returns n connections. After an error, it closes those that it has opened.
func openLanes(n int, open func(i int) (lane, error)) ([]lane, error) {
	var lanes []lane
	for i := range n {
		l, err := open(i)
		if err != nil {
			closeLanes(lanes)
			return nil, err
		}
		lanes = append(lanes, l)
	}
	return lanes, nil
}

// driveLanes measures a turn of n new connections.
func (b *bench) driveLanes(ctx context.Context, s *system, n int, open func(i int) (lane, error)) (sample, error) {
	lanes, err := openLanes(n, open)
	if err != nil {
		return sample{}, err
	}
	defer closeLanes(lanes)
	return drive(ctx, s.pids, lanes, b.duration)
}

// onAllNodes returns a function that opens the i-th of n lanes of a script. The lanes go to the nodes in turn, and begin at even distances.
func (sc *script) onAllNodes(ctx context.Context, s *system, n int) func(i int) (lane, error) {
	return func(i int) (lane, error) { return sc.lane(ctx, s, s.addrs[i%len(s.addrs)], i*len(sc.batches)/n) }
}

// ask sends one command on a new connection. An error reply is returned as an error.
func (s *system) ask(ctx context.Context, words ...string) (resp.Value, error) {
	c, err := s.dial(ctx, s.addrs[0])
	if err != nil {
		return resp.Value{}, err
	}
	defer c.Close()
	v, err := c.Ask(words...)
	if err == nil && v.IsErr() {
		err = fmt.Errorf("%q: %s", words, v.Str)
	}
	return v, err
}

// field returns the value of a name in a flat map.
func field(m resp.Value, name string) resp.Value {
	for i := 0; i+1 < len(m.Elems); i += 2 {
		if string(m.Elems[i].Str) == name {
			return m.Elems[i+1]
		}
	}
	return resp.Value{}
}

func (s *system) partition(ctx context.Context, partitions int) error {
	_, err := s.ask(ctx, "XPART", "CREATE", partitionedName, strconv.Itoa(partitions), "BY", keyField)
	return err
}

// partitions returns the maps of XPART INFO about each partition.
func (s *system) partitions(ctx context.Context) ([]resp.Value, error) {
	info, err := s.ask(ctx, "XPART", "INFO", partitionedName)
	return field(info, "partitions").Elems, err
}

// partitionedOrPlain returns the name of the partitioned stream, or else the names of as many ordinary streams as it has
// partitions. These have the hash tags of the partitions, so that both loads are spread over the shards in the same way.
func (s *system) partitionedOrPlain(ctx context.Context, plain bool) (streams []string, err error) {
	if !plain {
		return []string{partitionedName}, nil
	}
	partitions, err := s.partitions(ctx)
	for _, p := range partitions {
		streams = append(streams, "bench-plain-"+strings.TrimSuffix(string(field(p, "name").Str), partitionedName))
	}
	return streams, err
}

func createPartitioned(ctx context.Context, _ *bench, s *system) error {
	return s.partition(ctx, partitionCount)
}

// partitionedAdds returns a turn of XADDs. In both loads each client writes all keys through one node, so that the same
// share of the commands is forwarded.
func partitionedAdds(plain bool) turnFunc {
	return func(ctx context.Context, b *bench, s *system) (sample, error) {
		const clients = 48
		streams, err := s.partitionedOrPlain(ctx, plain)
		if err != nil {
			return sample{}, err
		}
		return b.driveLanes(ctx, s, clients, keyedScript(streams, keyedDepth).onAllNodes(ctx, s, clients))
	}
}

// fillKeyed adds entries of all keys, enough for a turn of consumers.
func (b *bench) fillKeyed(ctx context.Context, s *system, streams []string) error {
	const clients = 16
	lanes, err := openLanes(clients, keyedScript(streams, keyedDepth).onAllNodes(ctx, s, clients))
	if err != nil {
		return err
	}
	defer closeLanes(lanes)
	return parallel(clients, func(i int) error {
		for range perSecond(80_000, 500_000)(b) / clients / keyedDepth {
			if _, err := lanes[i].step(); err != nil {
				return err
			}
		}
		return nil
	})
}

// distantLimits are options of a group that the consumers of partitionedReads never reach: they hold 360 entries at most.
var distantLimits = []string{"MAX-PENDING", "10000", "RATE", "1000000/1s"}

// fillOnlyPartitioned is fillPartitioned without the ordinary streams.
func fillOnlyPartitioned(ctx context.Context, b *bench, s *system) error {
	if err := createPartitioned(ctx, b, s); err != nil {
		return err
	}
	return b.fillKeyed(ctx, s, []string{partitionedName})
}

func fillPartitioned(ctx context.Context, b *bench, s *system) error {
	if err := fillOnlyPartitioned(ctx, b, s); err != nil {
		return err
	}
	plain, err := s.partitionedOrPlain(ctx, true)
	if err != nil {
		return err
	}
	return b.fillKeyed(ctx, s, plain)
}

// partitionedReads returns a turn of consumers. Each ordinary stream has one on each node, and the partitioned stream as many in all.
// options are those of XGROUP CREATE.
func partitionedReads(plain bool, options ...string) turnFunc {
	return func(ctx context.Context, b *bench, s *system) (sample, error) {
		streams, err := s.partitionedOrPlain(ctx, plain)
		if err != nil {
			return sample{}, err
		}
		if err := s.regroup(ctx, streams, options...); err != nil {
			return sample{}, err
		}
		inTurn := *s
		inTurn.leaders = nil
		return b.driveLanes(ctx, s, partitionCount*clusterNodes, func(i int) (lane, error) {
			return inTurn.consumer(ctx, streams[i/clusterNodes%len(streams)])
		})
	}
}

func fillOrdered(ctx context.Context, b *bench, s *system) error {
	return b.fillKeyed(ctx, s, []string{orderedName})
}

// orderedReads returns a turn of consumers in a new group with some options of XGROUP CREATE.
func orderedReads(options ...string) turnFunc {
	return func(ctx context.Context, b *bench, s *system) (sample, error) {
		for _, words := range [][]string{{"XGROUP", "DESTROY", orderedName, "g"}, append([]string{"XGROUP", "CREATE", orderedName, "g", "0"}, options...)} {
			if _, err := s.ask(ctx, words...); err != nil {
				return sample{}, err
			}
		}
		return b.driveLanes(ctx, s, 16, func(int) (lane, error) { return s.consumer(ctx, orderedName) })
	}
}

// batches returns a turn in which a client on each node sends 1,000 XADDs at a time, as a transaction or as a pipeline.
func batches(multi bool) turnFunc {
	return func(ctx context.Context, b *bench, s *system) (sample, error) {
		sc := addScript(1, 1000, valueBytes, names("multi", 10), false)
		open := sc.onAllNodes(ctx, s, clusterNodes)
		if multi {
			open = func(i int) (lane, error) { return sc.transactions(ctx, s, s.addrs[i%len(s.addrs)]) }
		}
		return b.driveLanes(ctx, s, clusterNodes, open)
	}
}

// transactions returns a connection that sends the first batch of XADDs again and again, between MULTI and EXEC.
func (sc *script) transactions(ctx context.Context, s *system, addr string) (lane, error) {
	c, err := s.dial(ctx, addr)
	if err != nil {
		return lane{}, err
	}
	multi, values := wire.Request(nil, "MULTI"), wire.NewNoise()
	batch := slices.Concat(multi, sc.batches[0], wire.Request(nil, "EXEC"))
	return lane{close: c.Close, step: func() (int, error) {
		renew(values, batch[len(multi):], sc.ends[0], sc.size)
		if err := c.Send(batch); err != nil {
			return 0, err
		}
		for range 1 + sc.replies { // EXEC fails if one of these is an error
			if _, err := c.Reply(false); err != nil {
				return 0, err
			}
		}
		reply, err := c.Reply(true)
		if err == nil && bytes.Count(reply, []byte("\n$")) != sc.replies {
			err = fmt.Errorf("EXEC answered %.200q", reply)
		}
		return sc.replies, err
	}}, nil
}
