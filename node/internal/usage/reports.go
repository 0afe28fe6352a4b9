package usage

import (
	"context"

	"millrace/node/internal/gather"
	"millrace/node/internal/members"
	"millrace/node/internal/metrics"
	"millrace/node/internal/subcommand"
	"millrace/raftlog/disk"
	"millrace/resp"
	"millrace/router/traffic"
)

// Env is what the reports need of their node.
type Env struct {
	Members  *members.Roster
	Gatherer *gather.Gatherer
	State    *disk.DB // of all replicas

	Scripts   *Scripts
	Keys      *Keys
	Databases *Databases
	Traffic   *traffic.Ledger

	LedShards func() []uint32 // the data shards that this node leads
	ShardOf   func(key []byte) (uint32, bool)
	// ClientLines returns the lines of CLIENT LIST for the clients of this node.
	ClientLines func() string
	// LeaderOf asks the leader of a shard for its node's ID.
	LeaderOf func(ctx context.Context, shard uint32) (string, error)
	// ReadReplica runs a command on this node's replica of a shard.
	ReadReplica func(ctx context.Context, shard uint32, argv ...string) (resp.Value, error)
	// ReadableWith returns the test for the keys on which a user may run one of some commands.
	ReadableWith func(user string, reads ...string) func(key []byte) bool
}

// Reports runs MILLRACE SCRIPTS, HOTKEYS, DATABASES, KEYSIZES and CLIENTS, and makes the metrics of scripts, databases and users.
type Reports struct {
	scripts   scriptUsage
	hotKeys   hotKeys
	databases databaseSizes
	keySizes  keySizes
	clients   clientTraffic
}

// NewReports returns the reports on the counts in env.
func NewReports(env Env) *Reports {
	return &Reports{
		scripts: scriptUsage{env}, hotKeys: hotKeys{env}, databases: databaseSizes{Env: env},
		keySizes: keySizes{Env: env, running: make(chan struct{}, 1)}, clients: clientTraffic{env},
	}
}

// Collect writes the metrics of scripts, databases and users.
func (u *Reports) Collect(s metrics.Scrape) {
	u.scripts.collect(s)
	u.databases.collect(s)
	u.clients.collect(s)
}

// Commands returns the subcommands of MILLRACE that u runs.
func (u *Reports) Commands() subcommand.Table {
	return subcommand.Table{
		"scripts":   {Usage: "SCRIPTS", Summary: "Show calls, cost and refusals of each script.", Run: u.scripts.show},
		"hotkeys":   {Usage: "HOTKEYS", Summary: "Show the keys with the most calls.", Run: u.hotKeys.show},
		"databases": {Usage: "DATABASES", Summary: "Show the keys and the estimated bytes of each database.", Run: u.databases.show},
		"keysizes":  {Usage: "KEYSIZES cursor [MATCH pattern] [DB n]", Summary: "Show the largest of some keys of all types and databases. The first cursor is 0, and so is the one after the last step.", Min: 1, Max: 5, Run: u.keySizes.show},
		"clients":   {Usage: "CLIENTS [LOCAL | [MATCH pattern] [SORT by [DESC]] [OFFSET n] [COUNT n]]", Summary: "Show the commands and bytes of the clients and users of all nodes, or of this one.", Max: 9, Run: u.clients.show},
	}
}

// Parts returns the requests that u answers for a gather.Gatherer.
func (u *Reports) Parts() subcommand.Table {
	return subcommand.Table{
		"scripts":   {Run: u.scripts.part},
		"hotkeys":   {Min: 1, Max: 1, Run: u.hotKeys.part},
		"databases": {Run: u.databases.part},
		"keysizes":  {Min: 1, Max: 5, Run: u.keySizes.part},
		trafficPart: {Max: 9, Run: u.clients.part},
	}
}
