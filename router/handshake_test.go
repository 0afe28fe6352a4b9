package router

import (
	"strings"
	"testing"
)

// stackExchangeSeesCluster shakes hands as StackExchange.Redis 2 does, and reports whether it would take the server for
// a cluster. Then it throws instead of sending SELECT. HELLO, INFO and CLUSTER NODES each decide that, and all come before the first SELECT.
func stackExchangeSeesCluster(c *client, login string) (cluster bool) {
	c.t.Helper()
	for _, line := range []string{
		login, "CLIENT SETNAME app", "CLIENT SETINFO lib-name SE.Redis", "CLIENT SETINFO lib-ver 2.8.16", "CLIENT ID",
		"CONFIG GET timeout", "CONFIG GET replica-read-only", "CONFIG GET databases", "SENTINEL MASTERS",
		"INFO replication", "INFO server", "CLUSTER NODES", "GET __Booksleeve_TieBreak", "ECHO tracer",
	} {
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
	g := startRig(t, newCluster(t, 1), 1, nil) // a node that leads nothing is a replica to cluster clients
	admin := g.dial()
	admin.want("ACL SETUSER app on >secret ~* &* +@all", "+OK")
	for _, login := range []string{"AUTH app secret", "HELLO 3 AUTH app secret SETNAME app"} {
		admin.wantAll("CONFIG SET keyspace-scope cluster => +OK", "ACL SETUSER app mode:cluster => +OK")
		if !stackExchangeSeesCluster(g.dial(), login) {
			t.Errorf("after %s without the rule, it sees no cluster", login)
		}
		admin.wantAll("CONFIG SET keyspace-scope node => +OK", "ACL SETUSER app mode:standalone => +OK")
		c := g.dial()
		if stackExchangeSeesCluster(c, login) {
			t.Errorf("after %s, it sees a cluster", login)
		}
		c.wantAll("SELECT 1 => +OK", "MSETNX a 1 b 2 => :1", "DEL a b => :2")
	}
}
