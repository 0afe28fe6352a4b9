package router

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"millrace/internal/kv"
	"millrace/router/internal/stop"
)

// An empty reply is false, so a command gets none if that would destroy or deny data.
func TestEmptyReplyHarmsNothing(t *testing.T) {
	for name, batch := range map[string]func(c, other *client){
		"a pop with a DEL is not begun": func(c, other *client) {
			c.send("MULTI", "LPOP jobs 9", "DEL jobs", "EXEC")
			c.receives("+OK", "+QUEUED", "+QUEUED")
			c.ended()
			other.want("LLEN jobs", ":1")
		},
		"behind a write, it runs": func(c, _ *client) {
			c.send("INCR n", "MULTI", "LPOP jobs 9", "DEL jobs", "EXEC")
			c.receives(":1", "+OK", "+QUEUED", "+QUEUED", `[["b"], :0]`)
		},
		"a token is redeemed": func(c, _ *client) {
			c.send("SET token t", "GETDEL token")
			c.receives("+OK", `"t"`)
		},
	} {
		runInBubble(t, name, func(t *testing.T) {
			g, worker := busyRig(t)
			c := g.dial()
			c.want("PING", "+PONG")
			await := g.sendAway(plannedClosings["stop"])
			batch(c, worker)
			await()
		})
	}
}

// A take that gets no job at a planned stop leaves the jobs in their key, so no later command of its client may remove them.
func TestWithheldJobsStay(t *testing.T) {
	const (
		refused = "-" + textWouldDropJobs
		pop     = "EVAL return(redis.call('LPOP',KEYS[1])) 1 jobs"
	)
	for name, tc := range map[string]struct{ batch, replies []string }{
		"DEL":            {[]string{"LPOP jobs 100", "DEL jobs", "INCR n"}, []string{"nilarray", refused, ":2"}},
		"LTRIM":          {[]string{"RPOP jobs", "LTRIM jobs 1 0"}, []string{"nil", refused}},
		"SET":            {[]string{"BLPOP jobs 0", "SET jobs v"}, []string{"nilarray", refused}},
		"XTRIM":          {[]string{"XREADGROUP GROUP g c STREAMS s >", "XTRIM s MAXLEN 0"}, []string{"nilarray", refused}},
		"FLUSHDB":        {[]string{"LPOP jobs", "FLUSHDB"}, []string{"nil", refused}},
		"a script":       {[]string{"LPOP jobs", "EVAL return(redis.call('DEL',KEYS[1])) 1 jobs"}, []string{"nil", refused}},
		"a script's pop": {[]string{pop, "DEL jobs"}, []string{"-" + textStopping, refused}},
		"a take in a transaction": {
			[]string{"MULTI", "LPOP jobs", "EXEC", "DEL jobs"}, []string{"+OK", "+QUEUED", "[nil]", refused},
		},
		"DEL in a transaction": {
			[]string{"LPOP jobs", "MULTI", "DEL jobs", "EXEC"},
			[]string{"nil", "+OK", refused, "-EXECABORT Transaction discarded because of previous errors."},
		},
		"other keys and harmless commands are served": {
			[]string{"LMOVE jobs {jobs}busy LEFT LEFT", "LREM {jobs}busy 1 a", "LLEN jobs", "DEL n"}, []string{"nil", ":0", ":1", ":1"},
		},
		"so is a DEL behind a script that takes nothing": {[]string{"EVAL return(1) 1 n", "DEL n"}, []string{":1", ":1"}},
	} {
		runInBubble(t, name, func(t *testing.T) {
			g, worker := busyRig(t)
			c := g.dial()
			c.want("PING", "+PONG")
			await := g.sendAway(plannedClosings["stop"])
			c.send(append([]string{"INCR n"}, tc.batch...)...)
			c.receives(append([]string{":1"}, tc.replies...)...)
			worker.want("LLEN jobs", ":1")
			worker.want("XLEN s", ":1")
			await()
		})
	}
}

// A job may arrive right after a wait was ended, and the client would have got it.
func TestJobsStayBehindAnEndedWait(t *testing.T) {
	for name, end := range map[string]func(*rig){
		"stop":   func(g *rig) { g.sendAway(plannedClosings["stop"])() },
		"switch": func(g *rig) { g.r.HoldForSwitch(func() {}) },
	} {
		runInBubble(t, name, func(t *testing.T) {
			g, _ := newFeedRig(t, 1, nil)
			c := g.dial()
			c.want("CLIENT SETINFO LIB-NAME go-redis(,go1.26)", "+OK")
			c.send("INCR n", "BLPOP jobs 0", "DEL jobs")
			c.receives(":1")
			time.Sleep(time.Second)
			var ending sync.WaitGroup
			ending.Go(func() { end(g) })
			c.receives("nilarray", "-"+textWouldDropJobs)
			ending.Wait()
		})
	}
}

// A worker whose scripts went on taking would hold a job when its connection ends.
func TestScriptsStopTakingInBatches(t *testing.T) {
	const pop = "EVAL return(redis.call('LPOP',KEYS[1])) 1 jobs"
	for name, batch := range map[string]func(*client){
		"behind a write": func(c *client) {
			c.send("INCR n", pop, "INCR n")
			c.receives(":1", "-"+textStopping, ":2")
		},
		"soon after a pipeline": func(c *client) {
			c.send("INCR n", "INCR n")
			c.receives(":1", ":2")
			time.Sleep(stop.SilentTime / 2)
			c.send(pop)
			c.ended()
		},
	} {
		runInBubble(t, name, func(t *testing.T) {
			g, worker := busyRig(t)
			c := g.dial()
			c.want("PING", "+PONG")
			await := g.sendAway(plannedClosings["stop"])
			batch(c)
			worker.want("LLEN jobs", ":1")
			await()
		})
	}
}

// A client repeats the commands behind a redirection, so none of them may run.
func TestNothingOvertakesRedirection(t *testing.T) { onFakeClock(t, testNothingOvertakesRedirection) }

func testNothingOvertakesRedirection(t *testing.T) {
	g := newRig(t, 1, nil)
	g.cl.move(0, 1)
	waiter, goRedis := g.dial(), g.dial()
	waiter.do("CLUSTER SLOTS")
	waiter.send("BLPOP {n}none 0", "INCR n")
	goRedis.want("CLIENT SETINFO LIB-NAME go-redis(,go1.26)", "+OK")
	time.Sleep(stop.SilentTime)
	await := g.sendAway(plannedClosings["stop"])
	slot := kv.Slot([]byte("n"))
	moved := fmt.Sprintf("-MOVED %d 127.0.0.1:7001", slot)
	waiter.receives(moved, moved)
	time.Sleep(stop.SilentTime) // until the stage Closing
	for range 2 {               // one pipeline in two packets
		goRedis.send("INCR n")
		time.Sleep(stop.SilentTime / 2)
	}
	repeat := fmt.Sprintf("-MOVED %d %s 127.0.0.1:7001", slot, textReadOnly)
	goRedis.receives(repeat, repeat)
	await()
}
