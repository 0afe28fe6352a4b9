package router

import (
	"strings"
	"testing"
)

// stackExchangeSeesCluster shakes hands as StackExchange.Redis does, and reports whether it would take the server for
// a cluster. Then it throws instead of sending SELECT.
// HELLO, INFO and CLUSTER NODES each decide that, and all come before the first SELECT.
func stackExchangeSeesCluster(c *client, login ...string) (cluster bool) {
	c.t.Helper()
	for _, line := range append(login,
		"CLIENT SETNAME app", "CLIENT SETINFO lib-name SE.Redis", "CLIENT SETINFO lib-ver 2.8.16", "CLIENT ID",
		"CONFIG GET timeout", "CONFIG GET replica-read-only", "CONFIG GET databases", "SENTINEL MASTERS",
		"INFO replication", "INFO server", "CLUSTER NODES", "GET __Booksleeve_TieBreak", "ECHO tracer",
	) {
		got := c.do(line)
		failed := strings.HasPrefix(got, "-")
		switch line {
		case "CLUSTER NODES":
			cluster = cluster || !failed
		case "SENTINEL MASTERS":
			if !failed {
				c.t.Errorf("it would take the server for a sentinel: %s", got)
			}
		default:
			cluster = cluster || strings.Contains(got, `"cluster"`) || strings.Contains(got, "redis_mode:cluster")
			if failed || strings.Contains(got, "role:slave") || line == "CONFIG GET databases" && !strings.Contains(got, `"16"`) {
				c.t.Errorf("%s: %s", line, got)
			}
		}
	}
	return cluster
}

func TestStackExchangeSelectsADatabase(t *testing.T) {
	onFakeClock(t, testStackExchangeSelectsADatabase)
}

func testStackExchangeSelectsADatabase(t *testing.T) {
	g := startRig(t, newCluster(t, 1), 1, nil) // a node that leads nothing is a replica to cluster clients
	admin := g.dial()
	admin.want("ACL SETUSER app on >secret ~* &* +@all", "+OK")
	for _, login := range [][]string{
		{"AUTH app secret"}, {"HELLO 3 AUTH app secret SETNAME app", "AUTH app secret"}, {"AUTH app secret", "HELLO 2"},
	} {
		admin.wantAll("CONFIG SET keyspace-scope cluster => +OK", "ACL SETUSER app mode:cluster => +OK")
		if !stackExchangeSeesCluster(g.dial(), login...) {
			t.Errorf("after %s without the rule, it sees no cluster", login)
		}
		admin.wantAll("CONFIG SET keyspace-scope node => +OK", "ACL SETUSER app mode:standalone => +OK")
		c := g.dial()
		if stackExchangeSeesCluster(c, login...) {
			t.Errorf("after %s, it sees a cluster", login)
		}
		c.wantAll("SELECT 1 => +OK", "MSET a 1 b 2 => +OK", "DEL a b => :2")
	}
}

// Kafka Connect's sink selects its database without a look at the server. It keeps the offsets of all its partitions with one MSET.
func TestKafkaConnectKeepsItsOffsets(t *testing.T) { onFakeClock(t, testKafkaConnectKeepsItsOffsets) }

func testKafkaConnectKeepsItsOffsets(t *testing.T) {
	const first, second = "com.redis.kafka.connect.sink.offset.orders.0", "com.redis.kafka.connect.sink.offset.orders.1"
	const mset = "MSET " + first + " 7 " + second + " 9"
	c := newRig(t, 3, nil).dial()
	c.do("HELLO 3")
	if got := c.do(mset); !strings.HasPrefix(got, "-CROSSSLOT") {
		t.Errorf("in database 0: %s", got)
	}
	c.wantAll("SELECT 1 => +OK", "CLIENT SETINFO lib-name Lettuce => +OK",
		"MULTI => +OK", "XADD orders 1-0 f v => +QUEUED", "XADD refunds 1-0 f v => +QUEUED", `EXEC => ["1-0", "1-0"]`,
		mset+" => +OK", "MGET "+first+" "+second+` => ["7", "9"]`)
}
