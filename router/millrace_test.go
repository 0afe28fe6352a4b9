package router

import (
	"bytes"
	"context"
	"testing"

	"millrace/resp"
)

// TestMillrace checks that MILLRACE reaches the node with its words, and only from users who may
// operate the cluster.
func TestMillrace(t *testing.T) {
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
