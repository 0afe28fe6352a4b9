package node

import (
	"fmt"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"millrace/internal/service/room"
)

// Jobs are taken on one connection and kept on another, while the disk goes through all stages.
func TestFullDiskLosesNoJob(t *testing.T) {
	t.Parallel()
	n := startTieredNode(t)
	dial := func() *redis.Client {
		c := redis.NewClient(&redis.Options{Addr: n.client.Options().Addr, DB: 1, ReadTimeout: startTimeout, MaxRetries: -1})
		t.Cleanup(func() { c.Close() })
		return c
	}
	taker := dial()
	take, keep := asker(t, taker), asker(t, dial())
	reach := func(stage room.Stage, freeBytes uint64) {
		n.disk.free.Store(freeBytes)
		n.until("the stage is reached", func() bool { return n.n.space.fullShard(1) == stage })
	}
	refused := func(line string) {
		t.Helper()
		if err := taker.Do(t.Context(), anyWords(line)...).Err(); !strings.HasPrefix(fmt.Sprint(err), "NOSPACE") {
			t.Fatalf("%s: %v", line, err)
		}
	}
	const (
		produce  = "EVAL return(redis.call('lpush','queue','new')) 0"
		schedule = "EVAL return(redis.call('zpopmin','schedule')[1]) 0"
	)
	take("RPUSH queue a b c")
	take("ZADD schedule 1 d 2 e")

	reach(room.Low, lowBytes)
	refused(produce)
	take("HSET worker state idle")
	take("BLPOP queue 1")
	keep("HSET unacked tag %s", strings.Repeat("a", 70_000))
	due := take(schedule)

	reach(room.Scarce, scarceBytes)
	refused(schedule)
	keep("RPUSH queue %s", due)

	reach(room.Exhausted, exhaustedBytes)
	refused(produce)
	if got := take("LRANGE queue 0 -1") + take("ZRANGE schedule 0 -1") + take("HLEN unacked"); got != "[b c d][e]1" {
		t.Errorf("the jobs are %s", got)
	}
	if take("DEL queue unacked") != "2" || n.metric("refusals_total", "space") != 3 {
		t.Errorf("%v refusals are counted", n.metric("refusals_total", "space"))
	}
}
