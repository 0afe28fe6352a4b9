package node

import (
	"fmt"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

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
	stalled := func(err error) bool {
		return strings.HasPrefix(fmt.Sprint(err), "NOSPACE Uploads of the stream to the bucket have stalled")
	}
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
	n.until("the shard lacks room", func() bool { return n.n.space.FullShard(1) == room.Low })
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
