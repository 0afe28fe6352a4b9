package router

import (
	"crypto/sha1"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"millrace/internal/protocol/command"
	"millrace/router/internal/execplan"
	"millrace/state/script"
)

// The scripts of these tests have no blanks.
const (
	scriptIncr  = "return(redis.call('incr',KEYS[1]))"
	scriptPcall = "return(redis.pcall(unpack(ARGV)))"
)

func shaOf(script string) string { return fmt.Sprintf("%x", sha1.Sum([]byte(script))) }

// wantStart checks the beginning of the reply to one command.
func (c *client) wantStart(line, start string) {
	c.t.Helper()
	if got := c.do(line); !strings.HasPrefix(got, start) {
		c.t.Errorf("%s\n got %s\nwant %s…", line, got, start)
	}
}

func TestEvalGoesToTheShardOfItsKeys(t *testing.T) { onFakeClock(t, testEvalGoesToTheShardOfItsKeys) }

func testEvalGoesToTheShardOfItsKeys(t *testing.T) {
	g := newRig(t, 2, nil)
	c, a, b, sha := g.dial(), g.cl.key(0, 0), g.cl.key(1, 0), shaOf(scriptIncr)
	c.want("EVAL "+scriptIncr+" 1 "+b, ":1")
	c.want("EVALSHA "+sha+" 1 "+b, ":2")
	c.wantStart("EVALSHA "+sha+" 1 "+a, "-NOSCRIPT")
	c.want("SCRIPT EXISTS "+sha, "[:0]")
	c.want("SCRIPT LOAD "+scriptIncr, `"`+sha+`"`)
	c.want("SCRIPT EXISTS x "+sha+" "+shaOf("x"), "[:0, :1, :0]")
	c.want("EVALSHA "+sha+" 1 "+a, ":1")
	c.wantStart("EVALSHA_RO "+sha+" 1 "+a, "-ERR Write commands are not allowed")
	c.wantStart("EVALSHA "+sha+" 2 "+a+" "+b, "-CROSSSLOT")
	c.want("EVAL return(7) 0", ":7")
	c.want("EVALSHA "+shaOf("return(7)")+" 0", ":7")
	c.want("SCRIPT FLUSH", "+OK")
	c.wantStart("EVALSHA "+sha+" 1 "+b, "-NOSCRIPT")

	c.want("SELECT 1", "+OK")
	c.want("SCRIPT LOAD "+scriptPcall, `"`+shaOf(scriptPcall)+`"`)
	c.want("SCRIPT EXISTS "+shaOf(scriptPcall), "[:1]")
	c.want("EVALSHA "+shaOf(scriptPcall)+" 0 MSET "+a+" 8 "+b+" 9", "+OK")
	c.want("EVAL "+scriptIncr+" 2 "+b+" "+a, ":10")
	c.want("SELECT 0", "+OK")
	c.want("GET "+b, `"2"`)
}

func TestBadScriptsStayOutOfTheLog(t *testing.T) { onFakeClock(t, testBadScriptsStayOutOfTheLog) }

func testBadScriptsStayOutOfTheLog(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dial()
	c.wantStart("EVAL return( 0", "-ERR Error compiling script")
	c.wantStart("SCRIPT LOAD return(", "-ERR Error compiling script")
	c.wantStart("EVAL --"+strings.Repeat("x", 256<<10)+" 0", "-ERR")
	c.want("EVAL return(1) x", "-"+textNotInt)
	c.want("EVAL return(1) 2 k", "-ERR Number of keys can't be greater than number of args")
	c.want("EVAL return(1) -1", "-ERR Number of keys can't be negative")
	c.wantStart("EVALSHA ffff 0", "-NOSCRIPT")
	c.wantStart("_EVAL return(1) 0 r", "-ERR unknown command")
	if got := g.cl.applied(0); len(got) > 0 {
		t.Errorf("the shard has applied %.200q", got)
	}
}

func TestEvalInTransactions(t *testing.T) { onFakeClock(t, testEvalInTransactions) }

func testEvalInTransactions(t *testing.T) {
	g := newRig(t, 2, nil)
	c, other, a, b := g.dial(), g.dial(), g.cl.key(0, 0), g.cl.key(1, 0)
	incr := "EVAL " + scriptIncr + " 1 " + b
	c.wantExec(`[+OK, :6, +PONG, :7, -ERR Number of keys can't be negative]`, "SET "+b+" 5", incr, "PING", "EVAL return(7) 0", "EVAL return(7) -1")
	c.wantExec("[:7]", "EVAL return(7) 0")
	c.wantExec("-"+execplan.TextConfined("EVAL")+textUseDatabase, "XADD "+a+" 1-1 f v", "XADD "+g.cl.key(1, 1)+" 1-1 f v", "EVAL return(7) 0")
	sha := shaOf("return(8)")
	c.wantExec(`["`+sha+`", [:1], :8, +OK, [:0]]`, "SCRIPT LOAD return(8)", "SCRIPT EXISTS "+sha, "EVALSHA "+sha+" 0", "SCRIPT FLUSH", "SCRIPT EXISTS "+sha)
	c.wantExec("[[:0]]", "SCRIPT EXISTS "+sha)

	c.want("WATCH "+b, "+OK")
	c.wantExec("[:7, :7]", "EVAL return(7) 0", incr)
	c.want("WATCH "+b, "+OK")
	other.want(incr, ":8")
	c.wantExec("nilarray", incr)

	c.want("SELECT 2", "+OK")
	sha = shaOf("return(8)")
	c.wantExec(`["`+sha+`", [:1], :8, +OK, [:0]]`, "SCRIPT LOAD return(8)", "SCRIPT EXISTS "+sha, "EVALSHA "+sha+" 0", "SCRIPT FLUSH", "SCRIPT EXISTS "+sha)
	c.want("WATCH k", "+OK")
	c.wantExec("[+OK]", "EVAL "+scriptPcall+" 0 SET k 1")
	c.want("GET k", `"1"`)
}

func TestEvalWakesBlockedCalls(t *testing.T) { onFakeClock(t, testEvalWakesBlockedCalls) }

func testEvalWakesBlockedCalls(t *testing.T) {
	g := newRig(t, 1, nil)
	c, waiting := g.dial(), g.dial()
	waiting.send("XREAD BLOCK 0 STREAMS {k}s 0")
	eventually(t, "the read waits", func() bool { return g.cl.blockedCalls(0) == 1 })
	c.want("EVAL "+scriptPcall+" 1 k XADD {k}s 1-1 f v", `"1-1"`)
	if got := waiting.recv(); got != `[["{k}s", [["1-1", ["f", "v"]]]]]` {
		t.Errorf("the blocked read answers %s", got)
	}
}

func TestEvalFollowsASplit(t *testing.T) { onFakeClock(t, testEvalFollowsASplit) }

func testEvalFollowsASplit(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dial()
	c.want("EVAL return(7) 0", ":7")
	publish := g.cl.split(g.cl.topology().Shards()[0].ID, 8192, 10)
	c.send("EVALSHA "+shaOf("return(7)")+" 0", "EVALSHA "+shaOf("return(7)")+" 1 a")
	publish()
	if got := c.recv() + c.recv(); got != ":7:7" {
		t.Errorf("the children answer %s", got)
	}
}

// Below the level of scripts, the answers are those of the release before.
func TestScriptsBelowTheirLevel(t *testing.T) { onFakeClock(t, testScriptsBelowTheirLevel) }

func testScriptsBelowTheirLevel(t *testing.T) {
	g := newRig(t, 1, func(c *Config) { c.Level = func() uint8 { return 2 } })
	c := g.dial()
	c.wantStart("EVAL return(1) 0", "-ERR 'eval' needs feature level 3")
	c.wantStart("SCRIPT LOAD return(1)", "-ERR 'script|load' needs feature level 3")
	c.wantStart("EVALSHA "+shaOf("x")+" 0", "-NOSCRIPT")
	c.want("SCRIPT EXISTS a", "[:0]")
	c.want("SCRIPT FLUSH", "+OK")
	c.wantExec("[+OK, -"+string(script.ErrNoScript.Str)+"]", "SCRIPT FLUSH", "EVALSHA "+shaOf("x")+" 0")
	if got := g.cl.applied(0); len(got) > 0 {
		t.Errorf("the shard has applied %q", got)
	}
}

// A script may run a command exactly if its user may.
func TestEvalHasTheRightsOfItsUser(t *testing.T) { onFakeClock(t, testEvalHasTheRightsOfItsUser) }

func testEvalHasTheRightsOfItsUser(t *testing.T) {
	g := newRig(t, 1, nil)
	admin := g.dial()
	lines := []string{"GET a", "GET b", "SET a 1", "SET b 1", "SET b 1 GET", "DEL a b", "MGET a c", "RENAME b c", "XINFO GROUPS a", "XREAD STREAMS a b 0 0",
		"PING", "ECHO x", "TIME", "KEYS *", "SCAN 0", "DBSIZE", "PUBLISH news x", "PUBLISH other x"}
	for i, rules := range []string{"+@all ~a", "+@read %R~* &news", "+@write +@fast %W~b ~c", "+@all -@dangerous -get -xinfo|groups ~* &*",
		"+@connection (+set ~a) (+get +del ~b)", "+@all ~* &news", "+@keyspace +@slow ~{millrace-db-1}*"} {
		user := fmt.Sprint("u", i)
		admin.want("ACL SETUSER "+user+" on >p "+rules+" +eval +select +multi +exec", "+OK")
		c := g.dial()
		c.want("AUTH "+user+" p", "+OK")
		c.want("SELECT 1", "+OK")
		for _, line := range lines {
			want := strings.HasPrefix(c.do(line), "-NOPERM")
			alone := c.do("EVAL " + scriptPcall + " 0 " + line)
			c.send("MULTI", "EVAL "+scriptPcall+" 0 "+line, "EXEC")
			inExec := c.recv() + c.recv() + c.recv()
			if strings.Contains(alone, "ACL failure") != want || strings.Contains(inExec, "ACL failure") != want {
				t.Errorf("%s: %s is refused: %t; in a script: %s, and in a transaction: %s", rules, line, want, alone, inExec)
			}
		}
	}

	c := g.dial()
	c.want("AUTH u0 p", "+OK")
	c.want("MULTI", "+OK")
	c.want("EVAL "+scriptPcall+" 1 a SET a 1", "+QUEUED")
	admin.want("ACL SETUSER u0 -set", "+OK")
	c.want("EXEC", "[-ERR ACL failure in script: User u0 has no permissions to run the 'set' command]")
}

func TestEvalObeysTheDiskLimitOfItsUser(t *testing.T) {
	onFakeClock(t, testEvalObeysTheDiskLimitOfItsUser)
}

func testEvalObeysTheDiskLimitOfItsUser(t *testing.T) {
	var used atomic.Int64
	g := newRig(t, 1, func(c *Config) { c.DiskUsed = used.Load })
	c := g.dial()
	c.want("ACL SETUSER u on >p +@all ~* &* limit:disk=80", "+OK")
	c.want("AUTH u p", "+OK")
	c.want("EVAL "+scriptIncr+" 1 k", ":1")
	used.Store(81)
	c.wantStart("EVAL "+scriptIncr+" 1 k", "-NOSPACE")
	c.want("EVAL "+scriptPcall+" 1 k DEL k", ":1")
}

func TestEvalObeysTheScriptLimitOfItsUser(t *testing.T) {
	onFakeClock(t, testEvalObeysTheScriptLimitOfItsUser)
}

func testEvalObeysTheScriptLimitOfItsUser(t *testing.T) {
	c := newRig(t, 1, nil).dial()
	const eval = "EVAL return(#('x'):rep(2^22)) 0"
	c.want(eval, ":4194304")
	c.want("ACL SETUSER default limit:script=5ms", "+OK")
	c.wantStart(eval, "-OVERBUDGET The script needs more than the work of about 5 ms")
}

func TestMayWrite(t *testing.T) {
	for line, want := range map[string]bool{"EVAL s 0": true, "EVALSHA s 0": true, "SCRIPT FLUSH": true, "EVAL_RO s 0": false, "SCRIPT EXISTS s": false} {
		cmd, _ := Commands().Lookup(argvOf(line))
		if cmd.Is(command.Write) || (&Guest{ReadOnly: true}).refuses(cmd) != want || new(session).writes(cmd) != want {
			t.Errorf("%s: a read-only console and CLIENT PAUSE WRITE must stop it: %t", line, want)
		}
	}
}

// A script that fails keeps its writes, so it is not done again behind a redirected command.
func TestFailedScriptRunsOnce(t *testing.T) { onFakeClock(t, testFailedScriptRunsOnce) }

func testFailedScriptRunsOnce(t *testing.T) {
	c := newPartRig(t, nil).dial()
	c.sendWhole("XADD orders * k a", "EVAL redis.call('incr',KEYS[2])return(redis.call('xlen',KEYS[1])) 2 orders {orders}n")
	if add, script := c.recv(), c.recv(); add != "-"+textOvertaken || script[0] != '-' {
		t.Errorf("XADD answers %s, and the script %s", add, script)
	}
	c.want("GET {orders}n", `"1"`)
}
