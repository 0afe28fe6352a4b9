package node

import (
	"context"
	"encoding/json"
	"errors"

	"millrace/call"
	"millrace/node/census"
	"millrace/resp"
	"millrace/stream"
)

// operations are the subcommands of MILLRACE, with which an administrator operates the cluster. Any
// node runs them. `millrace` has a subcommand for each.
var operations = subcommands{
	"status": {usage: "STATUS", summary: "Show nodes, shards, leaders and problems.", run: showStatus},
	"ready":  {usage: "READY", summary: "Tell whether this node serves clients, or why not.", run: showReady},

	"streams": {usage: "STREAMS [MATCH pattern] [SORT by [DESC]] [OFFSET n] [COUNT n]", summary: "List streams with their sizes, rates and lags.", max: 9, run: showListing("streams", census.Streams)},
	"groups":  {usage: "GROUPS [MATCH pattern] [SORT by [DESC]] [OFFSET n] [COUNT n]", summary: "List the groups of the streams that match.", max: 9, run: showListing("groups", census.Groups)},
	"history": {usage: "HISTORY series [series ...] [LAST seconds]", summary: "Show how numbers of each node have changed.", min: 1, max: maxSeries + 2, run: showHistory},
	"events":  {usage: "EVENTS [AFTER id] [COUNT n]", summary: "Show elections, moves and warnings of all nodes.", max: 4, run: showEvents},

	"digest start": {usage: "DIGEST START shard [MiB/s]", summary: "Let all replicas of a shard digest their data at the same record.", min: 1, max: 2, run: digestStart},
	"digest get":   {usage: "DIGEST GET shard token", summary: "Show how far they are, and in which slots they differ.", min: 2, max: 2, run: digestGet},

	"backup map":      {usage: "BACKUP MAP", summary: "For millrace backup: the cluster map.", run: backupMap},
	"backup open":     {usage: "BACKUP OPEN token shard", summary: "Open a view of a shard.", min: 2, max: 2, run: backupOpen},
	"backup sum":      {usage: "BACKUP SUM token shard node key", summary: "The checksum of a piece of that view.", min: 4, max: 4, run: backupPiece("sum")},
	"backup read":     {usage: "BACKUP READ token shard node key", summary: "The piece itself.", min: 4, max: 4, run: backupPiece("read")},
	"backup log":      {usage: "BACKUP LOG shard after until", summary: "The records after an index, up to a time.", min: 3, max: 3, run: backupLog},
	"backup keep":     {usage: "BACKUP KEEP token", summary: "Keep the views for another 30 seconds.", min: 1, max: 1, run: backupLease("keep")},
	"backup close":    {usage: "BACKUP CLOSE token", summary: "Close the views.", min: 1, max: 1, run: backupLease("close")},
	"backup archived": {usage: "BACKUP ARCHIVED until every", summary: "Note how far an archive is, in ms; 0 forgets it.", min: 2, max: 2, run: backupArchived},

	"mirror create":  {usage: "MIRROR CREATE name from prefix [PAUSED] [EXACT]", summary: "Copy the streams with a prefix from another cluster. EXACT leaves out those that have it in a leading {tag}.", min: 3, max: 5, run: mirrorCreate},
	"mirror list":    {usage: "MIRROR LIST", summary: "Show the mirrors with their lags.", run: mirrorList},
	"mirror pause":   {usage: "MIRROR PAUSE name", summary: "Stop copying for a while.", min: 1, max: 1, run: mirrorState(stream.MirrorPaused)},
	"mirror resume":  {usage: "MIRROR RESUME name", summary: "Go on copying.", min: 1, max: 1, run: mirrorState(stream.MirrorFollowing)},
	"mirror promote": {usage: "MIRROR PROMOTE name", summary: "Stop copying for good, and let clients write.", min: 1, max: 1, run: mirrorState(stream.MirrorPromoted)},
	"mirror drop":    {usage: "MIRROR DROP name", summary: "The same, and forget the mirror.", min: 1, max: 1, run: mirrorState(stream.MirrorDropped)},

	"feed id":      {usage: "FEED ID", summary: "For the mirrors of other clusters: the ID of this one.", run: feedID},
	"feed heads":   {usage: "FEED HEADS cluster cursor prefix", summary: "Some streams with their last IDs and groups.", min: 3, max: 3, run: feed("HEADS")},
	"feed entries": {usage: "FEED ENTRIES cluster key from to", summary: "Some entries of a stream.", min: 4, max: 4, run: feed("ENTRIES")},
	"feed counts":  {usage: "FEED COUNTS cluster key after end [end ...]", summary: "The numbers of entries in some ranges of a stream.", min: 4, max: 35, run: feed("COUNTS")},

	"node list":         {usage: "NODE LIST", summary: "Show the state, the leaderships and the replicas of each node.", run: nodeList},
	"node drain":        {usage: "NODE DRAIN node [seconds]", summary: "Move all leaderships away from a node, and keep them away, for good or for a time.", min: 1, max: 2, run: nodeDrain},
	"node canstop":      {usage: "NODE CANSTOP node", summary: "Tell whether all shards have a majority without a node.", min: 1, max: 1, run: nodeCanStop},
	"node undrain":      {usage: "NODE UNDRAIN node", summary: "End DRAIN, DECOMMISSION or REPLACE of a node.", min: 1, max: 1, run: nodeUndrain},
	"node decommission": {usage: "NODE DECOMMISSION node [FEWER] [FORCE]", summary: "Move all replicas of a node to others, and remove it once it is stopped.", min: 1, max: 3, run: nodeDecommission},
	"node replace":      {usage: "NODE REPLACE node heir [FORCE]", summary: "The same, and another node gets the replicas.", min: 2, max: 3, run: nodeReplace},
	"node forget":       {usage: "NODE FORGET node [LOST]", summary: "Remove a dead node that holds no replicas, or whose replicas are lost for good.", min: 1, max: 2, run: nodeForget},
	"node close":        {usage: "NODE CLOSE number", summary: "Close so many client connections of this node, which must be drained, once their commands are answered.", min: 1, max: 1, run: nodeClose},

	"cluster show": {usage: "CLUSTER SHOW", summary: "Show the settings of the cluster, and what it waits for.", run: clusterShow},
	"cluster set":  {usage: "CLUSTER SET replicas|balance|auto-split|snapshot-rate|moves value [FEWER]", summary: "Change a setting of the whole cluster.", min: 2, max: 3, run: clusterSet},

	"shard list":     {usage: "SHARD LIST", summary: "Show the slots, the size, the load, the leader and the replicas of each shard.", run: shardList},
	"shard transfer": {usage: "SHARD TRANSFER shard node", summary: "Let a replica lead a shard. PIN keeps it there.", min: 2, max: 2, run: shardTransfer},
	"shard move":     {usage: "SHARD MOVE shard from to", summary: "Move a replica from a node to another one, and pin the shard.", min: 3, max: 3, run: shardMove},
	"shard pin":      {usage: "SHARD PIN shard", summary: "Keep the replicas and the leader of a shard where they are.", min: 1, max: 1, run: shardPin},
	"shard unpin":    {usage: "SHARD UNPIN shard", summary: "Let a shard move again.", min: 1, max: 1, run: shardUnpin},
	"shard split":    {usage: "SHARD SPLIT shard [slot|BYTES|LOAD]", summary: "Split a shard into two, at a slot or where both get as many bytes or calls.", min: 1, max: 2, run: shardSplit},
	"shard unsplit":  {usage: "SHARD UNSPLIT shard", summary: "Take back a SPLIT that still waits for replicas.", min: 1, max: 1, run: shardUnsplit},

	"secret compare": {usage: "SECRET COMPARE mark [mark ...]", summary: "Tell which of these marks the cluster secrets of each node have.", min: 1, max: 4, run: secretCompare},

	"upgrade status":   {usage: "UPGRADE STATUS", summary: "Show the version and the feature levels of each node, and the cluster's active level.", run: upgradeStatus},
	"upgrade finalize": {usage: "UPGRADE FINALIZE", summary: "Raise the active level. After that, no node can go back to the version before.", run: upgradeFinalize},
	"upgrade auto":     {usage: "UPGRADE AUTO ON|OFF", summary: "Finalize each upgrade as soon as all nodes have the new version, or only by hand.", min: 1, max: 1, run: upgradeAuto},
}

// operate runs a subcommand of MILLRACE. A result is JSON in a bulk string, so that programs need no
// parser of their own. A refusal begins with "ERR" and names a remedy.
func (n *Node) operate(ctx context.Context, words [][]byte) resp.Value {
	return operations.run(n, ctx, "MILLRACE", words)
}

// MILLRACE STATUS: the JSON of the page /status.
func showStatus(n *Node, ctx context.Context, _ []string) resp.Value {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	return operated(n.Status(ctx), nil)
}

// MILLRACE READY: true, or the reason why not.
func showReady(n *Node, _ context.Context, _ []string) resp.Value { return operated(true, n.Ready()) }

// ErrUnsafe is wrapped by the refusal of an operation that would lose data or redundancy.
// `millrace` then ends with an exit code of its own.
var ErrUnsafe = errors.New("not safe")

// operated returns the reply to an operation: its result as JSON, or the error.
func operated(result any, err error) resp.Value {
	_, unled := errors.AsType[*call.NotLeader](err)
	switch {
	case errors.Is(err, call.ErrInDoubt):
		return resp.Err("INDOUBT " + err.Error())
	case unled, errors.Is(err, call.ErrNotSent):
		return resp.Err("CLUSTERDOWN " + err.Error())
	case err != nil:
		return resp.Err("ERR " + err.Error())
	}
	b, err := json.Marshal(result)
	if err != nil {
		return resp.Err("ERR " + err.Error())
	}
	return resp.Bulk(b)
}
