package router

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"time"

	"millrace/internal/protocol/acl"
	"millrace/resp"
)

// TestMillrace checks that MILLRACE reaches the node with its words, and only from users who may
// operate the cluster.
func TestMillrace(t *testing.T) { onFakeClock(t, testMillrace) }

func testMillrace(t *testing.T) {
	newRig(t, 1, nil).dial().want("MILLRACE UPGRADE STATUS", "-ERR MILLRACE is not served here")

	c := newRig(t, 1, func(c *Config) {
		c.Operate = func(_ context.Context, argv [][]byte) resp.Value { return resp.Bulk(bytes.Join(argv, []byte(","))) }
	}).dial()
	c.want("MILLRACE UPGRADE AUTO on", `"UPGRADE,AUTO,on"`)
	c.want("MILLRACE HELP", `"HELP"`)
	c.want("MILLRACE UPGRADE", "-ERR wrong number of arguments for 'millrace|upgrade' command")
	c.want("MILLRACE FOO BAR", "-ERR unknown subcommand 'FOO'. Try MILLRACE HELP.")
	c.want("MULTI", "+OK")
	c.want("MILLRACE UPGRADE STATUS", "-ERR Command not allowed inside a transaction")
	c.want("DISCARD", "+OK")
	c.want("ACL SETUSER tenant on nopass +@all ~own* %R~seen", "+OK")
	c.want("AUTH tenant x", "+OK")
	c.want("MILLRACE TIER DROP own o 1-0", `"TIER,DROP,own,o,1-0"`)
	c.want("MILLRACE TIER DROP {p1.7}own o 1-0", `"TIER,DROP,{p1.7}own,o,1-0"`)
	for _, key := range []string{"other", "seen", "{p1.7}other"} {
		c.want("MILLRACE TIER drop "+key+" o 1-0", "-NOPERM No permissions to access a key")
	}
	c.want("ACL SETUSER guest on nopass +@all -@admin", "+OK")
	c.want("AUTH guest x", "+OK")
	c.want("MILLRACE UPGRADE STATUS", "-NOPERM User guest has no permissions to run the 'millrace|upgrade' command")
}

// The console polls MILLRACE, so its waits for other nodes would push all else out of the slow log.
func TestWaitOfMillraceIsNotSlow(t *testing.T) { onFakeClock(t, testWaitOfMillraceIsNotSlow) }

func testWaitOfMillraceIsNotSlow(t *testing.T) {
	wait := func(context.Context, [][]byte) resp.Value {
		time.Sleep(20 * time.Millisecond)
		return resp.Int(1)
	}
	c := newRig(t, 1, func(c *Config) { c.Operate, c.Debug = wait, wait }).dial()
	c.want("CONFIG SET slowlog-log-slower-than 10000", "+OK")
	c.want("MILLRACE DATABASES", ":1")
	c.want("DEBUG SLEEP 0.02", ":1")
	if got := c.do("SLOWLOG GET"); strings.Contains(got, "MILLRACE") || !strings.Contains(got, "SLEEP") {
		t.Errorf("SLOWLOG GET: %s", got)
	}
}

// The console visits no other node, so it needs all shards whatever keyspace-scope says.
func TestGuestSeesTheCluster(t *testing.T) { onFakeClock(t, testGuestSeesTheCluster) }

func testGuestSeesTheCluster(t *testing.T) {
	g := newRig(t, 1, func(c *Config) { c.KeyspaceScope = "node" })
	for _, guest := range []bool{false, true} {
		sc := &scope{user: func() *acl.User { return nil }, setting: &g.r.settings.scope, guest: guest}
		if sc.seesNode() == guest {
			t.Errorf("guest %t: sees one node: %[1]t", guest)
		}
	}
}
