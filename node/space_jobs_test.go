package node

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/admin"
	"millrace/router/room"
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
		n.until("the stage is reached", func() bool { return n.n.space.FullShard(1) == stage })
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

// A result that is too large for the room is undone, in the record and so on every replica.
func TestFullDiskRefusesLargeResults(t *testing.T) {
	t.Parallel()
	n := startTieredNode(t)
	n.ask("RPUSH {q}queue a")
	n.ask("LPOP {q}queue")
	n.disk.free.Store(2*exhaustedBytes + 8<<20) // 8 MiB above the stage Exhausted
	n.until("room is scarce", func() bool { return n.n.space.FullShard(1) == room.Scarce })
	n.refuses("NOSPACE", "SETRANGE", "{q}large", 4<<20, "x")
	n.refuses("NOSPACE", "EVAL", "return redis.call('set', KEYS[1], string.rep('v', 4e6))", 1, "{q}large")
	if got := n.ask("EXISTS {q}large") + n.ask("SETRANGE {q}small 99999 x") + n.ask("RPUSH {q}queue a"); got != "0"+"100000"+"1" {
		t.Errorf("the replies are %s", got)
	}
}

// The disk is above its reserve, so that calls are admitted unasked.
func TestResultsCannotLeapOverTheReserve(t *testing.T) {
	t.Parallel()
	n := startTieredNode(t)
	n.disk.free.Store(shortBytes)
	n.until("the disk is measured", func() bool { return n.n.space.FreeBytes() == shortBytes })
	if got := n.ask("SETRANGE small 999999 x"); got != "1000000" {
		t.Fatalf("with room, the reply is %s", got)
	}
	tries := 0
	n.until("a result is refused after a burst", func() bool {
		tries++
		n.n.space.Headroom.Wrote(shortBytes) // counts until the next measurement
		err := n.client.Do(t.Context(), "SETRANGE", fmt.Sprint("large", tries), 999999, "x").Err()
		return strings.HasPrefix(fmt.Sprint(err), "NOSPACE")
	})
	if n.n.space.Stage() != room.Enough {
		t.Error("the stage has refused it")
	}
}

func TestHeldWorkersResume(t *testing.T) {
	t.Parallel()
	n := startTieredNode(t)
	n.ask("RPUSH queue a")
	remedy := func() string {
		for _, p := range n.n.Status(t.Context()).Problems {
			if p.Code == admin.WorkersHeld.Code {
				return p.Remedy
			}
		}
		return ""
	}
	n.disk.free.Store(exhaustedBytes)
	n.until("status asks for room", func() bool { return strings.Contains(remedy(), "too little room") })
	n.disk.free.Store(scarceBytes)
	n.until("status says that workers resume", func() bool { return remedy() == admin.WorkersHeld.Remedy && n.n.space.FullShard(1) == room.Scarce })
	n.refuses("NOSPACE", "RPOP", "queue")

	n.n.space.Ledger.Measure(time.Now().Add(room.CalmTime), room.Disk{FreeBytes: scarceBytes, ReserveBytes: roomyBytes / 20})
	n.until("the problem has ended", func() bool { return remedy() == "" })
	if job := n.ask("RPOP queue"); job != "a" {
		t.Errorf("the job is %s", job)
	}
}
