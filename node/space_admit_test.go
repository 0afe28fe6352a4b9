package node

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/internal/base/level"
	"millrace/internal/format/intent"
	"millrace/internal/protocol/call"
	"millrace/node/internal/tiering/keeper"
	"millrace/node/placement"
	"millrace/router/room"
)

// exec runs commands in a MULTI.
func (n *tieredNode) exec(lines ...string) error {
	_, err := n.client.TxPipelined(n.t.Context(), func(p redis.Pipeliner) error {
		for _, line := range lines {
			p.Do(n.t.Context(), anyWords(line)...)
		}
		return nil
	})
	return err
}

func anyWords(line string) (words []any) {
	for word := range strings.FieldsSeq(line) {
		words = append(words, word)
	}
	return words
}

func TestLaggingStreamsAreRefusedFirst(t *testing.T) {
	t.Parallel()
	n := startTieredShards(t, 3)
	db3 := redis.NewClient(&redis.Options{Addr: n.client.Options().Addr, DB: 3, ReadTimeout: startTimeout, MaxRetries: -1})
	defer db3.Close()
	do := func(c *redis.Client, line string) error { return c.Do(t.Context(), anyWords(line)...).Err() }
	stalled := func(err error) bool { return fmt.Sprint(err) == string(errLagging.Str) }
	large := strings.Repeat("v", 64<<10)

	mount := n.unmount()
	n.ask("XPART CREATE parted 2 BY k")
	for range 40 {
		n.ask("XADD parted * k 1 v %s", large)
		asker(t, db3)("XADD s * v %s", large)
	}
	asker(t, db3)("XCFGSET s LOCAL-MAXBYTES 1mb")
	n.fill("s")
	n.fill("aged")
	n.ask("XADD tiny * k 1")
	n.ask("XCFGSET tiny LOCAL-MAXAGE 1s")
	n.ask("XCFGSET aged LOCAL-MAXAGE 1s")
	n.ask("XADD {s}small * k 1")
	for _, key := range []string{"s", "parted", "{s}small"} {
		n.ask("XCFGSET %s LOCAL-MAXBYTES 1mb", key)
	}
	n.ask("XADD s * k 1") // an outage alone refuses nobody

	n.disk.free.Store(shortBytes)
	for _, key := range []string{"s", "parted", "aged"} {
		n.until(key+" is refused", func() bool { return stalled(do(n.client, "XADD "+key+" * k 1")) })
	}
	n.until("database 3 is refused", func() bool { return stalled(do(db3, "XADD s * k 1")) })
	n.ask("XGROUP CREATE s g 0")
	n.ask("XGROUP CREATE {s}small g 0")
	length := n.ask("XLEN s")
	refused := []error{
		n.exec("SET {s}k v", "XADD s * k 1"),
		do(n.client, "EVAL return(redis.call('xadd',KEYS[1],'*','k',1)) 1 s"),
		do(n.client, "XACKADD {s}small g c IDS 1 1-0 ADD s * FIELDS 1 k 1"),
	}
	for i := range 8 { // some of these keys are in other shards
		refused = append(refused, n.exec(fmt.Sprintf("XADD other%d * k 1", i), "XADD s * k 1"), n.exec(fmt.Sprintf("XADD other%d * k 1", i), "XADD parted * k 1"))
		if n.ask("EXISTS other%d", i) != "0" {
			t.Error("a part of a transaction was done")
		}
	}
	for i, err := range refused {
		if !stalled(err) {
			t.Errorf("write %d: %v", i, err)
		}
	}
	if n.ask("XLEN s") != length || n.ask("EXISTS {s}k") != "0" {
		t.Error("a refused write has changed something")
	}
	for _, line := range []string{"XADD {s}small * k 1", "XADD tiny * k 1", "RPUSH list v", "XREADGROUP GROUP g c COUNT 1 STREAMS s >", "XADD s MAXLEN " + length + " * k 1"} {
		if err := do(n.client, line); err != nil {
			t.Errorf("%s: %v", line, err)
		}
	}
	n.until("the problem is shown", func() bool { return n.metric("problems", "tier-backlog") == 1 })

	mount()
	n.until("s is served again", func() bool { return do(n.client, "XADD s * k 1") == nil })
}

func TestCappedStreamsGoOnWithoutSpace(t *testing.T) {
	t.Parallel()
	n := startTieredNode(t)
	value := strings.Repeat("v", 100)
	n.ask("XPART CREATE parted 2 BY k")
	n.fill("cold")
	n.ask("XCFGSET cold LOCAL-MAXBYTES 1mb")
	for range 20 {
		for _, key := range []string{"s", "parted", "bytes"} {
			n.ask("XADD %s * k %s", key, value)
		}
	}
	n.ask("XCFGSET bytes TRIM-MAXBYTES 1024")
	n.until("entries are cold", func() bool { return n.policy("cold", "cold-entries") > 0 })
	n.disk.free.Store(lowBytes)
	n.until("the shard lacks room", func() bool { return n.n.space.fullShard(1) == room.Low })
	for range 30 {
		n.ask("XADD s MAXLEN ~ 20 * k %s", value)
		n.ask("XADD parted MAXLEN 10 * k %s", value)
		n.ask("XADD bytes * k %s", value)
	}
	if err := n.exec("XADD s MAXLEN 20 * k "+value, "XADD s MAXLEN 20 * k "+value); err != nil || n.ask("XLEN s") != "20" {
		t.Errorf("MULTI: %v; the length is %s", err, n.ask("XLEN s"))
	}
	n.refuses("NOSPACE", "XADD", "cold", "MAXLEN", 39, "*", "k", 1) // it frees room only in the bucket
	n.refuses("ERR", "XADD", "s", "_NOSPACE", "MAXLEN", 20, "*", "k", 1)
}

// admitLine returns what s makes of a write, and the channel of its answer.
func admitLine(s *space, line string, featureLevel uint8) (*call.Call, call.Result, chan call.Result) {
	done := make(chan call.Result, 1)
	c := &call.Call{Shard: 1, Kind: call.Write, Proto: 2, Cmds: [][][]byte{bytes.Fields([]byte(line))}, Done: func(res call.Result) { done <- res }}
	admitted, res := s.admit(c, func() uint8 { return featureLevel })
	return admitted, res, done
}

// These XADDs must not reach the log.
func TestXAddsThatAreNotTried(t *testing.T) {
	for _, tc := range []struct {
		name  string
		most  room.Stage // of the replicas
		level uint8
		after int // refused XADDs of 8 KiB
		tried bool
	}{
		{"room is low", room.Low, level.Four, 1, true},
		{"its refusals fill the log", room.Low, level.Four, 2, false},
		{"room is scarce", room.Scarce, level.Four, 0, false},
		{"replicas do not know the mark", room.Low, level.Three, 0, false},
		{"another replica is about to lead", room.Enough, level.Four, 0, false},
	} {
		s, line := new(space), "XADD s MAXLEN 1 * k "+strings.Repeat("v", 8<<10)
		s.low.Store(true)
		s.full.Store(&map[uint32]room.Stage{1: tc.most})
		for range tc.after {
			c, _, _ := admitLine(s, line, tc.level)
			c.Done(call.Result{Reply: []byte("-NOSPACE The disks are nearly full\r\n")})
		}
		if c, res, _ := admitLine(s, line, tc.level); (c != nil) != tc.tried || errors.Is(res.Err, call.ErrNoSpace) == tc.tried {
			t.Errorf("%s: tried: %t, %v", tc.name, c != nil, res.Err)
		}
	}
}

// A leader with room slows a lagging stream for the disk of one follower.
func TestShortFollowerSlowsWriters(t *testing.T) {
	const delay = 10 * time.Millisecond
	m := &placement.Map{Shards: []placement.Shard{{ID: 1, Replicas: []string{"a", "b", "c"}}}}
	s := &space{brake: func(uint32, []byte, uint64) keeper.Brake { return keeper.Brake{Delay: delay} }}
	for short, slowed := range map[string]bool{"c": true, "d": false} {
		s.shorts.Store(new(shortShards(m, func(node string) bool { return node == short })))
		c, _, done := admitLine(s, "XADD s * k v", level.Four)
		start := time.Now()
		c.Done(call.Result{Reply: []byte("+OK\r\n")})
		atOnce := len(done) == 1
		if res := <-done; string(res.Reply) != "+OK\r\n" || slowed && time.Since(start) < delay || !slowed && !atOnce {
			t.Errorf("%s is short: %q after %v", short, res.Reply, time.Since(start))
		}
	}
}

func TestFullDisksTakeNoHandover(t *testing.T) {
	s := new(space)
	d := intent.Delivery{Path: intent.Below(nil, 0), Cmds: [][][]byte{bytes.Fields([]byte("_XTAKE {p0.1}s 7 entries"))}}
	c := &call.Call{Shard: 1, Kind: call.Write, Cmds: [][][]byte{intent.Command(intent.CmdDeliver, 0, 0, d.Append(nil))}}
	for _, low := range []bool{true, false} {
		s.low.Store(low)
		admitted, _ := s.admit(c, func() uint8 { return level.Four })
		if bytes.Contains(admitted.Cmds[0][3], []byte("entries")) == low {
			t.Errorf("with low=%t the shard gets %q", low, admitted.Cmds)
		}
	}
}
