package router

import (
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"

	"millrace/internal/format/database"
	"millrace/internal/protocol/call"
)

// dialDatabase returns a client that has selected a database.
func (g *rig) dialDatabase(index string) *client {
	g.t.Helper()
	c := g.dial()
	c.want("SELECT "+index, "+OK")
	return c
}

// wantAll checks lines of the form "command => reply". A reply that begins with "~" is a part of the whole.
func (c *client) wantAll(lines ...string) {
	c.t.Helper()
	for _, line := range lines {
		cmd, want, _ := strings.Cut(line, " => ")
		if part, ok := strings.CutPrefix(want, "~"); !ok {
			c.want(cmd, want)
		} else if got := c.do(cmd); !strings.Contains(got, part) {
			c.t.Errorf("%s: %s lacks %s", cmd, got, part)
		}
	}
}

func TestDatabasesAreSeparate(t *testing.T) { onFakeClock(t, testDatabasesAreSeparate) }

func testDatabasesAreSeparate(t *testing.T) {
	g := newRig(t, 3, func(cfg *Config) { cfg.EnableFlush = true })
	zero, one, four := g.dial(), g.dialDatabase("1"), g.dialDatabase("4") // 1 and 4 share a shard
	zero.wantAll("SET k zero => +OK", "SET b zero => +OK", "SET a zero => +OK")
	one.wantAll("MSET k one a 1 b 2 => +OK", "PEXPIRE a 100000 => :1", "RENAME b c => +OK", `MGET k b c => ["one", nil, "2"]`, "DBSIZE => :3")
	four.wantAll("GET k => nil", "RANDOMKEY => nil", "SET k four => +OK", `KEYS * => ["k"]`, `SCAN 0 MATCH k => ["0", ["k"]]`, `RANDOMKEY => "k"`,
		`INFO keyspace => ~db0:keys=3,expires=0,avg_ttl=0\r\ndb1:keys=3,expires=1,avg_ttl=0\r\ndb4:keys=1,`)
	zero.wantAll("DBSIZE => :3", `KEYS *k => ["k"]`, `GET {millrace-db-4}k => "four"`)
	one.wantAll("FLUSHDB => +OK", "DBSIZE => :0", "SET k again => +OK")
	zero.wantAll("DBSIZE => :3", "FLUSHDB => +OK", "DBSIZE => :0", "RANDOMKEY => nil")
	four.wantAll(`GET k => "four"`, "FLUSHALL => +OK", "DBSIZE => :0")
	one.want("GET k", "nil")

	zero.send("SET p 0", "SELECT 1", "SET p 1", "GET p", "SELECT 0", "GET p")
	for _, want := range []string{"+OK", "+OK", "+OK", `"1"`, "+OK", `"0"`} {
		if got := zero.recv(); got != want {
			t.Errorf("in a pipeline: got %s, want %s", got, want)
		}
	}
}

func TestDatabaseNamesInReplies(t *testing.T) { onFakeClock(t, testDatabaseNamesInReplies) }

func testDatabaseNamesInReplies(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dialDatabase("3")
	const a, b = `["a", [["1-1", ["f", "v"]]]]`, `["b", [["2-1", ["f", "v"]]]]`
	c.wantAll(`XADD a 1-1 f v => "1-1"`, `XADD b 2-1 f v => "2-1"`, "XGROUP CREATE a g 0 => +OK",
		"XREAD STREAMS a b 0 0 => ["+a+", "+b+"]",
		"XREADGROUP GROUP g c STREAMS a b > > => -NOGROUP No such key 'b' or consumer group 'g' in XREADGROUP with GROUP option",
		"XPENDING b g => -NOGROUP No such key 'b' or consumer group 'g'", "XGROUP CREATE b g 0 => +OK",
		"XREADGROUP GROUP g c STREAMS a b > > => ["+a+", "+b+"]",
		"XREADGROUP GROUP g c STREAMS a 0 => ["+a+"]", "XREADGROUP GROUP g c STREAMS a b 0 0 => ["+a+", "+b+"]",
		"XGROUP CFGSET a g DEAD-LETTER d DEAD-LETTER e => ~-ERR", `XACKADD a g c IDS 1 1-1 ADD out 1-1 FIELDS 1 f v => ~"1-1"`, "XLEN out => :1")
	g.dial().want("XREAD STREAMS {millrace-db-3}a 0", `[["{millrace-db-3}a", [["1-1", ["f", "v"]]]]]`)
	for _, line := range []string{"XREAD BLOCK 0 STREAMS b a $ $", "XREADGROUP GROUP g c BLOCK 0 STREAMS b a > >"} {
		c.do("XGROUP SETID a g $")
		c.send(line)
		eventually(t, "the read waits", func() bool { return g.cl.blockedCalls(0) == 1 })
		g.cl.put(0, "XADD {millrace-db-3}a * f v")
		if got := c.recv(); !strings.HasPrefix(got, `[["a", `) {
			t.Errorf("%s: %s", line, got)
		}
	}
}

func TestDatabaseTransactions(t *testing.T) { onFakeClock(t, testDatabaseTransactions) }

func testDatabaseTransactions(t *testing.T) {
	g := newRig(t, 3, nil)
	c, other := g.dialDatabase("2"), g.dialDatabase("2")
	c.wantExec(`[+OK, +PONG, "1-1", [["b", [["1-1", ["f", "v"]]]]], +OK]`, "SET a 1", "PING", "XADD b 1-1 f v", "XREAD STREAMS b 0", "SELECT 2")
	c.want("WATCH a b", "+OK")
	g.dial().want("SET a 0", "+OK")
	c.wantExec("[:2, -NOGROUP No such key 'b' or consumer group 'g']", "INCR a", "XPENDING b g")
	c.want("WATCH a b", "+OK")
	other.want("SET a 7", "+OK")
	c.wantExec("nilarray", "INCR a")
	c.wantAll("WATCH a => +OK", "SELECT 1 => +OK", "MULTI => +OK", "INCR a => +QUEUED", "EXEC => ~-CROSSSLOT",
		"MULTI => +OK", "SELECT 2 => -"+textSelectInMulti, "INCR a => +QUEUED", "EXEC => ~-EXECABORT", "GET a => nil")
}

func TestAllKeysInTransaction(t *testing.T) { onFakeClock(t, testAllKeysInTransaction) }

func testAllKeysInTransaction(t *testing.T) {
	g := newRig(t, 3, func(cfg *Config) { cfg.EnableFlush = true })
	c, neighbour := g.dialDatabase("1"), g.dialDatabase("4") // they share a shard
	neighbour.want("SET n 1", "+OK")
	c.want("SET old 1", "+OK")
	looks := []string{"KEYS *", "SCAN 0", "DBSIZE", "RANDOMKEY"}
	c.wantExec(`[["old"], ["0", ["old"]], :1, "old"]`, looks...)
	c.wantExec(`[["old"]]`, "KEYS o*")
	c.wantExec(`[+OK, +OK, ["new"], ["0", ["new"]], :1, "new"]`, append([]string{"FLUSHDB", "SET new 1"}, looks...)...)
	c.wantExec(`[["0", []], -ERR invalid cursor, -ERR syntax error]`, "SCAN 18446744073709551615", "SCAN x", "FLUSHDB NOW")
	c.want("WATCH new", "+OK")
	c.wantExec(`[+OK, +OK, [], ["0", []], :0, nil]`, append([]string{"SET brief 1", "FLUSHDB ASYNC"}, looks...)...)
	neighbour.want("DBSIZE", ":1")
	neighbour.wantExec("[+OK]", "FLUSHDB")
	neighbour.want("DBSIZE", ":0")
}

func TestAllKeysInTransactionRefusals(t *testing.T) {
	onFakeClock(t, testAllKeysInTransactionRefusals)
}

func testAllKeysInTransactionRefusals(t *testing.T) {
	var active atomic.Uint32
	active.Store(3)
	g := newRig(t, 1, func(cfg *Config) { cfg.Level = func() uint8 { return uint8(active.Load()) } })
	c := g.dialDatabase("1")
	c.wantAll("MULTI => +OK", "SET k v => +QUEUED", "DBSIZE => +QUEUED", "EXEC => ~[+OK, -ERR DBSIZE in a transaction needs feature level 4")
	active.Store(4)
	c.wantAll("MULTI => +OK", "FLUSHDB => +QUEUED", "EXEC => ~--enable-flush", "DBSIZE => :1")
	admin := g.dial()
	admin.want("ACL SETUSER app on >secret ~* +@all", "+OK")
	c.wantAll("AUTH app secret => +OK", "MULTI => +OK", "KEYS * => +QUEUED")
	admin.want("ACL SETUSER app -keys", "+OK")
	c.wantAll("EXEC => ~[-NOPERM")
}

// A transaction that writes has no limit for KEYS but its budget.
func TestTransactionOverManyKeys(t *testing.T) { onFakeClock(t, testTransactionOverManyKeys) }

func testTransactionOverManyKeys(t *testing.T) {
	g := newRig(t, 1, func(cfg *Config) { cfg.EnableFlush, cfg.Limits.Keys = true, 2 })
	c := g.dialDatabase("1")
	c.wantAll("MSET k1 v k2 v k3 v => +OK", "MULTI => +OK", "KEYS *1 => +QUEUED", "EXEC => ~Use SCAN")
	c.wantExec(`[["k1"]]`, "KEYS k1*")
	c.wantExec(`[+OK, ["more"]]`, "SET more v", "KEYS *e")
	c.wantExec("[:1, +OK, :0]", "DEL more", "FLUSHDB", "DBSIZE")
}

func TestDatabaseRefusals(t *testing.T) { onFakeClock(t, testDatabaseRefusals) }

func testDatabaseRefusals(t *testing.T) {
	g := newRig(t, 1, nil)
	g.dialDatabase("5").wantAll("SELECT 16 => -"+textDBIndex, "SELECT -1 => -"+textDBIndex, "SET k v => +OK",
		"MOVE k 1 => ~-ERR MOVE is not supported", "SWAPDB 1 5 => ~-ERR SWAPDB is not supported",
		"COPY k l DB 0 => ~-ERR Copying to another database", "COPY k l DB 16 => -"+textDBIndex, "COPY k l DB 5 => :1",
		"FLUSHDB => ~all data of the database", "XPART CREATE s 2 BY f => -"+textNoPartitions)
	g.dial().wantAll("XPART CREATE {millrace-db-5}s 2 BY f => -"+textNoPartitions, "RENAME a b => -"+textCrossSlot+textUseDatabase)
}

// The rights of a user are about the keys as the client names them, also when EXEC checks them again.
func TestDatabaseRights(t *testing.T) { onFakeClock(t, testDatabaseRights) }

func testDatabaseRights(t *testing.T) {
	g := newRig(t, 1, nil)
	g.dial().want("ACL SETUSER app on >secret ~app:* +@all", "+OK")
	c := g.dialDatabase("1")
	c.wantAll("AUTH app secret => +OK", "SET app:k v => +OK", "SET k v => ~-NOPERM")
	c.wantExec(`["v"]`, "GET app:k")
	c.wantAll("SELECT 0 => +OK", "GET {millrace-db-1}app:k => ~-NOPERM")
}

func TestStoredNamesNeedSelect(t *testing.T) { onFakeClock(t, testStoredNamesNeedSelect) }

func testStoredNamesNeedSelect(t *testing.T) {
	g := newRig(t, 1, nil)
	const stored, neighbour = "{millrace-db-3}k", "x{millrace-db-3}" // they share a slot
	admin := g.dial()
	admin.wantAll("MSET "+stored+" v "+neighbour+" v => +OK", "ACL SETUSER app on >p => +OK")
	c := g.dial()
	c.want("AUTH app p", "+OK")
	for rules, allowed := range map[string]bool{
		"~* +@all -select":                          false,
		"~* +@all -@connection":                     false,
		"~* +@all -@fast +get":                      false,
		"~* +@all -select +select|2":                false,
		"~* +@all -select +select|3":                true,
		"~* +@all -select (+select)":                true,
		"~*k ~x* +@all -select":                     false,
		"~*k ~x* +@all":                             true,
		"~{* ~x* +@all":                             false,
		"~{millrace-db-3}* ~x* +@all -select":       true,
		"~* +@all -select (+set ~{millrace-db-3}*)": false,
	} {
		admin.want("ACL SETUSER app reset on >p "+rules, "+OK")
		for _, line := range []string{"GET " + stored, "EVAL " + scriptPcall + " 1 " + neighbour + " GET " + stored} {
			if got := c.do(line); (got == `"v"`) != allowed {
				t.Errorf("%s: %s answers %s", rules, line, got)
			}
		}
		if got := admin.do("ACL DRYRUN app GET " + stored); (got == "+OK") != allowed {
			t.Errorf("%s: DRYRUN answers %s", rules, got)
		}
	}

	admin.want("ACL SETUSER app reset on >p ~* +@all", "+OK")
	c.wantAll("MULTI => +OK", "DEL "+stored+" => +QUEUED")
	admin.want("ACL SETUSER app -select", "+OK")
	c.wantAll("EXEC => ~-NOPERM")
	for _, line := range []string{
		"DEL %s", "WATCH %s", "RENAME " + neighbour + " %s", "COPY %s " + neighbour, "XREAD STREAMS %s 0", "BLPOP %s 1", "MEMORY USAGE %s",
		"XGROUP CFGSET " + neighbour + " g DEAD-LETTER %s", "EVAL return(1) 1 %s",
	} {
		c.wantStart(fmt.Sprintf(line, stored), "-NOPERM")
	}
	slot, own := fmt.Sprint(database.Number(3).Slot()), `["`+neighbour+`"]`
	c.wantAll("SET a "+stored+" => +OK", "KEYS *millrace* => "+own, "KEYS {millrace-db-3}* => []", `SCAN 0 MATCH {millrace-db-3}* COUNT 100 => ~, []]`,
		"CLUSTER GETKEYSINSLOT "+slot+" 1 => "+own, "CLUSTER GETKEYSINSLOT "+slot+" 9 => "+own, "CLUSTER COUNTKEYSINSLOT "+slot+" => :1")
	admin.want("CLUSTER COUNTKEYSINSLOT "+slot, ":2")
	if g.r.Readable("app")([]byte(stored)) {
		t.Error("the listings show the key")
	}
	g.dialDatabase("1").wantAll("AUTH app p => +OK", "GET "+stored+" => nil") // there it is a name like any other
}

func TestDatabaseLooksStandalone(t *testing.T) { onFakeClock(t, testDatabaseLooksStandalone) }

func testDatabaseLooksStandalone(t *testing.T) {
	g := newRig(t, 2, func(cfg *Config) { cfg.DefaultDB, cfg.KeyspaceScope = 7, "node" })
	monitor, c := g.dial(), g.dial()
	standalone := []string{`HELLO => ~"mode", "standalone"`, "INFO => ~redis_mode:standalone", "INFO cluster => ~cluster_enabled:0", "CLIENT INFO => ~ db=7 ",
		"CLUSTER SLOTS => -" + textNoCluster, "READONLY => -" + textNoCluster, `ROLE => ["master", :0, []]`, "DBSIZE => :1",
		`CONFIG GET cluster-enabled => ["cluster-enabled", "no"]`}
	monitor.want("MONITOR", "+OK")
	c.want("SET k v", "+OK")
	if line := monitor.recv(); !strings.Contains(line, " [7 ") || !strings.HasSuffix(line, `"SET" "k" "v"`) {
		t.Errorf("MONITOR shows %s", line)
	}
	c.wantAll(standalone...)
	c.wantAll("SELECT 0 => +OK", `CONFIG GET cluster-enabled => ~"yes"`, `HELLO => ~"mode", "cluster"`,
		"INFO => ~cluster_enabled:1", "CLIENT INFO => ~ db=0 ", "GET k => nil", "RESET => +RESET")
	c.wantAll(standalone...)
}

func TestDatabaseNeedsLevel3(t *testing.T) { onFakeClock(t, testDatabaseNeedsLevel3) }

func testDatabaseNeedsLevel3(t *testing.T) {
	var active atomic.Uint32
	active.Store(2)
	g := newRig(t, 1, func(cfg *Config) {
		cfg.Level, cfg.DefaultDB, cfg.EnableFlush = func() uint8 { return uint8(active.Load()) }, 1, true
	})
	c := g.dial()
	c.wantAll("SET k v => ~database 1 needs feature level 3", "DBSIZE => ~needs feature level 3", "PING => +PONG", "INFO server => ~redis_version",
		"SELECT 0 => +OK", "SELECT 2 => ~database 2 needs feature level 3", "RENAME a b => -"+textCrossSlot, "FLUSHDB => +OK")
	if records := g.cl.applied(0); len(records) != 1 || records[0] != "_FLUSH" {
		t.Errorf("the records are %q", records)
	}
	active.Store(3)
	c.wantAll("SELECT 2 => +OK", "SET k v => +OK")
}

// The replies before the failure arrive, and none behind it.
func TestDatabaseHangsUp(t *testing.T) { onFakeClock(t, testDatabaseHangsUp) }

func testDatabaseHangsUp(t *testing.T) {
	for _, err := range []error{call.ErrInDoubt, call.ErrStopping, call.ErrTimeout} {
		g := newRig(t, 1, nil)
		c := g.dialDatabase("1")
		g.cl.setFault(func(string, *call.Call) fault { return fault{err: err} })
		c.send("PING", "SET k v", "PING")
		if got := c.recv(); got != "+PONG" {
			t.Errorf("%v: got %s", err, got)
		}
		c.ended()
	}
	g := newRig(t, 1, nil)
	c := g.dialDatabase("1")
	g.cl.setFault(func(string, *call.Call) fault { return fault{err: call.ErrTooLarge} })
	c.wantAll("SET k v => -"+textCallTooLarge, "PING => +PONG")
}

// A command without a key finds its database after a split.
func TestDatabaseAfterSplit(t *testing.T) { onFakeClock(t, testDatabaseAfterSplit) }

func testDatabaseAfterSplit(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dialDatabase("1")
	c.want("SET k v", "+OK")
	publish := g.cl.split(1, database.Number(1).Slot()/64*64, 2)
	c.send("DBSIZE")
	g.underWay(1)
	publish()
	if got := c.recv(); got != ":1" {
		t.Errorf("DBSIZE: %s", got)
	}
	g.dial().want("DBSIZE", ":0")
}

// A client would repeat the script after a close, although it was done.
func TestDatabasePassesErrorsOfScripts(t *testing.T) {
	onFakeClock(t, testDatabasePassesErrorsOfScripts)
}

func testDatabasePassesErrorsOfScripts(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dialDatabase("1")
	const eval = `EVAL redis.call('incr','n')return(redis.error_reply(ARGV[1]..'\32busy')) 0 `
	c.wantAll(eval+"TRYAGAIN => -TRYAGAIN busy", eval+"INDOUBT => -INDOUBT busy", `GET n => "2"`)
	g.cl.setFault(func(string, *call.Call) fault { return fault{err: call.ErrInDoubt} })
	c.send(eval + "TRYAGAIN")
	c.ended()
}

func TestReadableTestsTheDatabaseOfTheKey(t *testing.T) {
	onFakeClock(t, testReadableTestsTheDatabaseOfTheKey)
}

func testReadableTestsTheDatabaseOfTheKey(t *testing.T) {
	g := newRig(t, 1, nil)
	for _, allowed := range []database.Number{1, 2} {
		g.dial().want(fmt.Sprint("ACL SETUSER app reset on ~s +xrange +select|", allowed), "+OK")
		for db := database.Number(1); db <= 3; db++ {
			if got := g.r.Readable("app")(db.Key([]byte("s"))); got != (db == allowed) {
				t.Errorf("with SELECT %d, a stream of database %d is readable: %t", allowed, db, got)
			}
		}
	}
}

func TestDatabaseReachedBothWays(t *testing.T) { onFakeClock(t, testDatabaseReachedBothWays) }

func testDatabaseReachedBothWays(t *testing.T) {
	var log strings.Builder
	g := newRig(t, 1, func(cfg *Config) { cfg.DefaultDB, cfg.Logger = 1, slog.New(slog.NewTextHandler(&log, nil)) })
	warnings := func() int { return strings.Count(log.String(), "share a database") }
	g.dial().want("RPUSH celery job", ":1")
	g.dialDatabase("2").want("SET k v", "+OK")
	g.dialDatabase("0").want("SET k v", "+OK")
	cache := g.dialDatabase("1")
	cache.want("LLEN celery", ":1") // as an operator would
	if got, want := g.r.Reach(), (database.Reach{ByDefault: 1 << 1, BySelect: 1 << 2}); got != want || warnings() != 0 {
		t.Errorf("%+v, not %+v, with %d warnings", got, want, warnings())
	}
	cache.wantExec("[+OK]", "SET k v")
	if shared := g.r.Reach().Shared(); shared != 1<<1 {
		t.Errorf("shared are %v", shared.Numbers())
	}
	g.dialDatabase("1").want("SET k v", "+OK")
	if warnings() != 1 {
		t.Errorf("the log is %q", log.String())
	}
}
