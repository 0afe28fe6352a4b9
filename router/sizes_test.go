package router

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"millrace/internal/base/account"
	"millrace/internal/base/level"
	"millrace/internal/protocol/call"
)

const textCallTooLarge = "ERR The command, or the transaction, has more than 56 MiB"

func TestSizesFollowLevelAndMemory(t *testing.T) {
	atThree := func(c *Config) { c.Level = func() uint8 { return level.Three } }
	quarter := func(c *Config) { c.Account = account.New(defaultAccount / 4) }
	for _, tc := range []struct {
		name   string
		change func(*Config)
		bytes  int
		want   string
	}{
		{"level 4", nil, 5 << 20, "+OK"},
		{"level 3", atThree, 4 << 20, "-ERR The command has more than 4 MiB"},
		{"little memory", quarter, 5 << 20, "-ERR The command has more than 4.25 MiB; a node with more --memory takes more"},
	} {
		runInBubble(t, tc.name, func(t *testing.T) {
			c, set := newRig(t, 1, tc.change).dial(), "SET k "+strings.Repeat("x", tc.bytes)
			c.want(set, tc.want)
			if tc.want != "+OK" {
				c.want("MULTI", "+OK")
				c.want(set, tc.want)
				c.want("EXEC", "-EXECABORT Transaction discarded because of previous errors.")
				c.want("EXISTS k", ":0")
				keys := strings.Repeat(" "+strings.Repeat("k", 500), 10_000)
				c.want("EXISTS"+keys, ":0") // a read
				c.want("DEL"+keys, ":0")    // in steps
			}
		})
	}
	var watch strings.Builder
	for i := range 1001 {
		fmt.Fprintf(&watch, " {k}%d", i)
	}
	newRig(t, 1, nil).dial().want("WATCH"+watch.String(), "+OK")
	newRig(t, 1, atThree).dial().want("WATCH"+watch.String(), "-ERR More keys are watched than allowed: at most 1000 keys with 1 MiB")
}

// Together, the clients send twice what the account holds. One has stopped within its command, and loses its turn.
func TestIntakeClosesNobody(t *testing.T) { onFakeClock(t, testIntakeClosesNobody) }

func testIntakeClosesNobody(t *testing.T) {
	// The stopped client keeps the turn for half of WriteStall. By default that is longer than a client of a test waits.
	g := newRig(t, 1, func(c *Config) { c.Account, c.Limits.WriteStall = account.New(16<<20), 10*time.Second })
	value := strings.Repeat("x", 1<<20)
	g.dial().raw([]byte("*2\r\n$4\r\nECHO\r\n$4000000\r\n" + value + value))
	var clients sync.WaitGroup
	for i := range 16 {
		c := g.dial()
		clients.Go(func() {
			if i%2 == 0 {
				c.want("SET k "+value+value, "+OK")
				return
			}
			c.want("MULTI", "+OK")
			for range 16 {
				c.want("SET k "+value[:128<<10], "+QUEUED")
			}
			c.want("EXEC", "["+strings.Repeat("+OK, ", 15)+"+OK]")
		})
	}
	clients.Wait()
	if n := g.r.stats.evicted.Load(); n > 0 {
		t.Errorf("%d clients were closed", n)
	}
}

func TestRedirectedCommandReturnsItsTurn(t *testing.T) {
	onFakeClock(t, testRedirectedCommandReturnsItsTurn)
}

func testRedirectedCommandReturnsItsTurn(t *testing.T) {
	g := newPartRig(t, func(c *Config) { c.Account = account.New(8 << 20) })
	if reply := g.dial().do("XADD orders * k a v " + strings.Repeat("x", 2<<20)); strings.HasPrefix(reply, "-") {
		t.Fatal(reply)
	}
	if g.r.budget.intake.Taken() {
		t.Error("the command is answered, and still has the turn")
	}
}

// heldShard is a cluster that hands the writes for its first shard to the test.
type heldShard struct {
	*cluster
	held chan func()
}

func (s heldShard) Submit(node string, calls ...*call.Call) {
	for _, c := range calls {
		if c.Kind == call.Write && c.Shard == s.shards[0].id {
			s.held <- func() { s.cluster.Submit(node, c) }
		} else {
			s.cluster.Submit(node, c)
		}
	}
}

func TestSlowShardPassesTheTurnOn(t *testing.T) { onFakeClock(t, testSlowShardPassesTheTurnOn) }

func testSlowShardPassesTheTurnOn(t *testing.T) {
	cl := heldShard{newRig(t, 3, nil).cl, make(chan func(), 1)}
	g := startRig(t, cl.cluster, 0, func(c *Config) { c.Backend, c.Account, c.Limits.WriteStall = cl, account.New(16<<20), time.Hour })
	slow, value := g.dial(), strings.Repeat("x", 2<<20)
	slow.send("SET " + cl.key(0, 0) + " " + value)
	release := <-cl.held
	g.dial().want("SET "+cl.key(1, 0)+" "+value, "+OK")
	release()
	if reply := slow.recv(); reply != "+OK" {
		t.Error(reply)
	}
}
