package operator

import (
	"context"

	"millrace/admin"
	"millrace/node/internal/fitness"
	"millrace/node/internal/gather"
	"millrace/node/internal/members"
	"millrace/node/internal/shardclient"
	"millrace/node/internal/subcommand"
)

// Service runs MILLRACE NODE, SHARD and CLUSTER: it checks that a change is safe, and makes it in the map.
type Service struct {
	Members      *members.Roster
	Shards       *shardclient.Client
	Fitness      *fitness.Watch
	Status       func(context.Context) admin.Status
	CloseClients func(most int) (left int) // see router.Router.CloseSome
	Gatherer     *gather.Gatherer
	NowMS        func() int64 // this node's clock
}

// Commands returns the subcommands of MILLRACE that o runs.
func (o *Service) Commands() subcommand.Table {
	return subcommand.Table{
		"node list":         {Usage: "NODE LIST", Summary: "Show the state, the leaderships and the replicas of each node.", Run: o.nodeList},
		"node drain":        {Usage: "NODE DRAIN node [seconds]", Summary: "Move all leaderships away from a node, and keep them away, for good or for a time.", Min: 1, Max: 2, Run: o.nodeDrain},
		"node canstop":      {Usage: "NODE CANSTOP node", Summary: "Tell whether all shards have a majority without a node.", Min: 1, Max: 1, Run: o.nodeCanStop},
		"node undrain":      {Usage: "NODE UNDRAIN node", Summary: "End DRAIN, DECOMMISSION or REPLACE of a node.", Min: 1, Max: 1, Run: o.nodeUndrain},
		"node decommission": {Usage: "NODE DECOMMISSION node [FEWER] [FORCE]", Summary: "Move all replicas of a node to others, and remove it once it is stopped.", Min: 1, Max: 3, Run: o.nodeDecommission},
		"node canleave":     {Usage: "NODE CANLEAVE node [FEWER] [FORCE]", Summary: "Tell which replicas and leaderships DECOMMISSION would move, or why it would be refused.", Min: 1, Max: 3, Run: o.nodeCanLeave},
		"node replace":      {Usage: "NODE REPLACE node heir [FORCE]", Summary: "The same, and another node gets the replicas.", Min: 2, Max: 3, Run: o.nodeReplace},
		"node forget":       {Usage: "NODE FORGET node [LOST]", Summary: "Remove a dead node that holds no replicas, or whose replicas are lost for good.", Min: 1, Max: 2, Run: o.nodeForget},
		"node close":        {Usage: "NODE CLOSE number", Summary: "Close so many client connections of this node, which must be drained, once their commands are answered. Connections that have come after the last CLOSE 0 stay.", Min: 1, Max: 1, Run: o.nodeClose},

		"cluster show":       {Usage: "CLUSTER SHOW", Summary: "Show the settings of the cluster, and what it waits for.", Run: o.clusterShow},
		"cluster set":        {Usage: "CLUSTER SET replicas|balance|auto-split|snapshot-rate|moves|tier-grace|leader-locality value [FEWER]", Summary: "Change a setting of the whole cluster.", Min: 2, Max: 3, Run: o.clusterSet},
		"cluster reset-time": {Usage: "CLUSTER RESET-TIME [DRYRUN]", Summary: "Bring shards whose time is ahead back to the clocks, and tell which deadlines stay late.", Max: 1, Run: o.resetTime},

		"shard list":     {Usage: "SHARD LIST", Summary: "Show the slots, the size, the load, the leader and the replicas of each shard.", Run: o.shardList},
		"shard transfer": {Usage: "SHARD TRANSFER shard node", Summary: "Let a replica lead a shard. PIN keeps it there.", Min: 2, Max: 2, Run: o.shardTransfer},
		"shard move":     {Usage: "SHARD MOVE shard from to", Summary: "Move a replica from a node to another one, and pin the shard.", Min: 3, Max: 3, Run: o.shardMove},
		"shard pin":      {Usage: "SHARD PIN shard", Summary: "Keep the replicas and the leader of a shard where they are.", Min: 1, Max: 1, Run: o.shardPin},
		"shard unpin":    {Usage: "SHARD UNPIN shard", Summary: "Let a shard move again.", Min: 1, Max: 1, Run: o.shardUnpin},
		"shard split":    {Usage: "SHARD SPLIT shard [slot|BYTES|LOAD]", Summary: "Split a shard into two, at a slot or where both get as many bytes or calls.", Min: 1, Max: 2, Run: o.shardSplit},
		"shard unsplit":  {Usage: "SHARD UNSPLIT shard", Summary: "Take back a SPLIT that still waits for replicas.", Min: 1, Max: 1, Run: o.shardUnsplit},
	}
}

// Parts returns the requests that o answers for a gather.Gatherer.
func (o *Service) Parts() subcommand.Table {
	return subcommand.Table{
		"clock": {Run: o.clockPart},
	}
}
