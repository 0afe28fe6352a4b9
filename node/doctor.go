package node

import (
	"context"
	"fmt"
	"strconv"

	"millrace/internal/protocol/acl"
	"millrace/node/internal/gather"
	"millrace/node/internal/members"
	"millrace/node/internal/password"
	"millrace/node/internal/subcommand"
	"millrace/node/preflight"
	"millrace/resp"
	"millrace/router/sentinel"
)

// doctor runs MILLRACE DOCTOR. Each node checks itself, because its limits and mounts are not those of an operator's shell.
type doctor struct {
	cfg      *Config
	members  *members.Roster
	gatherer *gather.Gatherer
	names    []sentinel.Name
}

func (d doctor) show(ctx context.Context, _ []string) resp.Value {
	return gather.All(ctx, d.gatherer, []string{"doctor"}, func(parts map[string]preflight.Part, missing []string) any {
		return preflight.Merge(parts, missing)
	})
}

// part answers with the findings of this node, and with the settings by which it would act otherwise than another node.
// Status compares the cluster secrets and the details of tiered storage.
func (d doctor) part(context.Context, []string) resp.Value {
	c, given := d.cfg, map[bool]string{true: "set", false: "not set"}
	p := preflight.Part{
		Findings: preflight.Node(c.DataDir, c.MemoryBytes),
		Settings: map[string]string{
			"leader-timeout": c.leaderTimeout().String(), "dead-after": c.DeadAfter.String(), "keyspace-scope": c.KeyspaceScope,
			"default-db": strconv.Itoa(c.DefaultDB), "enable-flush": strconv.FormatBool(c.EnableFlush),
			"tier": given[c.Tier != ""], "audit-log": given[c.Audit != nil], "sentinel-names": fmt.Sprint(d.names),
		},
	}
	if password.DefaultRules(d.members.Table().Map()) == "" { // otherwise all nodes use the cluster's password
		p.Secrets = map[string]string{"requirepass": ""}
		if c.RequirePass != "" {
			p.Secrets["requirepass"] = acl.Hash(c.RequirePass)
		}
	}
	return subcommand.Reply(p, nil)
}
