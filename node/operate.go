package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"millrace/internal/base/limit"
	"millrace/internal/format/detail"
	"millrace/internal/protocol/call"
	"millrace/node/internal/census"
	"millrace/node/placement"
	"millrace/resp"
	"millrace/router"
	"millrace/stream"
)

// operations returns the subcommands of MILLRACE, with which an administrator operates the cluster. Any
// node runs them, and `millrace` has a subcommand for each. A result is JSON in a bulk string, so that programs need no
// parser of their own. A refusal begins with "ERR" and names a remedy.
func (s *services) operations() subcommands {
	all := subcommands{
		"status": {usage: "STATUS", summary: "Show nodes, shards, leaders and problems.", run: s.health.showStatus},
		"ready":  {usage: "READY", summary: "Tell whether this node serves clients, or why not.", run: s.health.showReady},
		"doctor": {usage: "DOCTOR", summary: "Check the machine of each node, and compare the settings of the nodes.", run: s.doctor.show},

		"streams":   {usage: "STREAMS [MATCH pattern] [SORT by [DESC]] [OFFSET n] [COUNT n]", summary: "List streams with their sizes, rates and lags.", max: 9, run: showListing(s.listings, "streams", census.Streams)},
		"groups":    {usage: "GROUPS [MATCH pattern] [SORT by [DESC]] [OFFSET n] [COUNT n]", summary: "List the groups of the streams that match.", max: 9, run: showListing(s.listings, "groups", census.Groups)},
		"queues":    {usage: "QUEUES [MATCH pattern] [DB n] [SORT by [DESC]] [OFFSET n] [COUNT n]", summary: "List the lists and sorted sets of all databases, with their depths, rates and workers.", max: 11, run: s.listings.showQueues},
		"history":   {usage: "HISTORY series [series ...] [STREAM key [GROUP name] | QUEUE key] [LAST seconds]", summary: "Show how numbers of each node, or of a stream, a group or a queue, have changed.", min: 1, max: maxSeries + 2, run: s.recorder.show},
		"events":    {usage: "EVENTS [AFTER id] [COUNT n]", summary: "Show elections, moves and warnings of all nodes.", max: 4, run: s.events.show},
		"scripts":   {usage: "SCRIPTS", summary: "Show calls, cost and refusals of each script.", run: s.scripts.show},
		"hotkeys":   {usage: "HOTKEYS", summary: "Show the keys with the most calls.", run: s.hotKeys.show},
		"databases": {usage: "DATABASES", summary: "Show the keys and the estimated bytes of each database.", run: s.databases.show},
		"keysizes":  {usage: "KEYSIZES cursor [MATCH pattern] [DB n]", summary: "Show the largest of some keys of all types and databases. The first cursor is 0, and so is the one after the last step.", min: 1, max: 5, run: s.keySizes.show},

		"digest start": {usage: "DIGEST START shard [MiB/s]", summary: "Let all replicas of a shard digest their data at the same record.", min: 1, max: 2, run: s.digests.start},
		"digest get":   {usage: "DIGEST GET shard token", summary: "Show how far they are, and in which slots they differ.", min: 2, max: 2, run: s.digests.get},

		"mirrors": {usage: "MIRRORS", summary: "As MIRROR LIST, with a right of its own.", run: s.mirrors.list},
		"tiering": {usage: "TIERING", summary: "Show cold data, garbage, holds, and each node's use of the bucket.", run: s.tier.status},

		"mirror create":  {usage: "MIRROR CREATE name from prefix [PAUSED] [EXACT]", summary: "Copy the streams with a prefix from another cluster. EXACT leaves out those that have it in a leading {tag}.", min: 3, max: 5, run: s.mirrors.create},
		"mirror list":    {usage: "MIRROR LIST", summary: "Show the mirrors with their lags.", run: s.mirrors.list},
		"mirror pause":   {usage: "MIRROR PAUSE name", summary: "Stop copying for a while.", min: 1, max: 1, run: s.mirrors.setState(streams.MirrorPaused)},
		"mirror resume":  {usage: "MIRROR RESUME name", summary: "Go on copying.", min: 1, max: 1, run: s.mirrors.setState(streams.MirrorFollowing)},
		"mirror promote": {usage: "MIRROR PROMOTE name", summary: "Stop copying for good, and let clients write.", min: 1, max: 1, run: s.mirrors.setState(streams.MirrorPromoted)},
		"mirror drop":    {usage: "MIRROR DROP name", summary: "The same, and forget the mirror.", min: 1, max: 1, run: s.mirrors.setState(streams.MirrorDropped)},

		"feed id":      {usage: "FEED ID", summary: "For the mirrors of other clusters: the ID of this one.", run: s.mirrors.feedID},
		"feed heads":   {usage: "FEED HEADS cluster cursor prefix", summary: "Some streams with their last IDs and groups.", min: 3, max: 3, run: s.mirrors.feed("HEADS")},
		"feed head":    {usage: "FEED HEAD cluster key", summary: "One stream with its last ID and groups.", min: 2, max: 2, run: s.mirrors.feed("HEAD")},
		"feed close":   {usage: "FEED CLOSE cluster key", summary: "Raises the watermarks of a partitioned stream to its greatest ID.", min: 2, max: 2, run: s.mirrors.feed("CLOSE")},
		"feed entries": {usage: "FEED ENTRIES cluster key from to", summary: "Some entries of a stream.", min: 4, max: 4, run: s.mirrors.feed("ENTRIES")},
		"feed counts":  {usage: "FEED COUNTS cluster key after end [end ...]", summary: "The numbers of entries in some ranges of a stream.", min: 4, max: 35, run: s.mirrors.feed("COUNTS")},
		"feed state":   {usage: "FEED STATE cluster key query", summary: "A page of the options, delayed entries, idempotent IDs and retries of a stream.", min: 3, max: 3, run: s.mirrors.feed("STATE")},

		"node list":         {usage: "NODE LIST", summary: "Show the state, the leaderships and the replicas of each node.", run: s.operator.nodeList},
		"node drain":        {usage: "NODE DRAIN node [seconds]", summary: "Move all leaderships away from a node, and keep them away, for good or for a time.", min: 1, max: 2, run: s.operator.nodeDrain},
		"node canstop":      {usage: "NODE CANSTOP node", summary: "Tell whether all shards have a majority without a node.", min: 1, max: 1, run: s.operator.nodeCanStop},
		"node undrain":      {usage: "NODE UNDRAIN node", summary: "End DRAIN, DECOMMISSION or REPLACE of a node.", min: 1, max: 1, run: s.operator.nodeUndrain},
		"node decommission": {usage: "NODE DECOMMISSION node [FEWER] [FORCE]", summary: "Move all replicas of a node to others, and remove it once it is stopped.", min: 1, max: 3, run: s.operator.nodeDecommission},
		"node canleave":     {usage: "NODE CANLEAVE node [FEWER] [FORCE]", summary: "Tell which replicas and leaderships DECOMMISSION would move, or why it would be refused.", min: 1, max: 3, run: s.operator.nodeCanLeave},
		"node replace":      {usage: "NODE REPLACE node heir [FORCE]", summary: "The same, and another node gets the replicas.", min: 2, max: 3, run: s.operator.nodeReplace},
		"node forget":       {usage: "NODE FORGET node [LOST]", summary: "Remove a dead node that holds no replicas, or whose replicas are lost for good.", min: 1, max: 2, run: s.operator.nodeForget},
		"node close":        {usage: "NODE CLOSE number", summary: "Close so many client connections of this node, which must be drained, once their commands are answered. Connections that have come after the last CLOSE 0 stay.", min: 1, max: 1, run: s.operator.nodeClose},

		"cluster show":       {usage: "CLUSTER SHOW", summary: "Show the settings of the cluster, and what it waits for.", run: s.operator.clusterShow},
		"cluster set":        {usage: "CLUSTER SET replicas|balance|auto-split|snapshot-rate|moves|tier-grace|leader-locality value [FEWER]", summary: "Change a setting of the whole cluster.", min: 2, max: 3, run: s.operator.clusterSet},
		"cluster confirm":    {usage: "CLUSTER CONFIRM", summary: "Let a node that seems to have founded its cluster by mistake take writes.", run: s.health.replicas.founding.confirm},
		"cluster reset-time": {usage: "CLUSTER RESET-TIME [DRYRUN]", summary: "Bring shards whose time is ahead back to the clocks, and tell which deadlines stay late.", max: 1, run: s.timeResets.run},

		"shard list":     {usage: "SHARD LIST", summary: "Show the slots, the size, the load, the leader and the replicas of each shard.", run: s.operator.shardList},
		"shard transfer": {usage: "SHARD TRANSFER shard node", summary: "Let a replica lead a shard. PIN keeps it there.", min: 2, max: 2, run: s.operator.shardTransfer},
		"shard move":     {usage: "SHARD MOVE shard from to", summary: "Move a replica from a node to another one, and pin the shard.", min: 3, max: 3, run: s.operator.shardMove},
		"shard pin":      {usage: "SHARD PIN shard", summary: "Keep the replicas and the leader of a shard where they are.", min: 1, max: 1, run: s.operator.shardPin},
		"shard unpin":    {usage: "SHARD UNPIN shard", summary: "Let a shard move again.", min: 1, max: 1, run: s.operator.shardUnpin},
		"shard split":    {usage: "SHARD SPLIT shard [slot|BYTES|LOAD]", summary: "Split a shard into two, at a slot or where both get as many bytes or calls.", min: 1, max: 2, run: s.operator.shardSplit},
		"shard unsplit":  {usage: "SHARD UNSPLIT shard", summary: "Take back a SPLIT that still waits for replicas.", min: 1, max: 1, run: s.operator.shardUnsplit},

		"tier check":   {usage: "TIER CHECK shard cursor [DEEP]", summary: "Read the last block of some segments from the bucket, or all their blocks. The first cursor is 0.", min: 2, max: 3, run: s.tier.check},
		"tier drop":    {usage: "TIER DROP key object id [FORCE]", summary: "Delete the entries that a segment of a stream has lost. FORCE also gives up one that is archived or fits no identity.", min: 3, max: 4, run: s.tier.drop},
		"tier objects": {usage: "TIER OBJECTS", summary: "Count the objects in the bucket, and name those that no shard knows.", run: s.tier.objects},
		"tier release": {usage: "TIER RELEASE hold", summary: "Drop a hold, so that the garbage of its period can be deleted.", min: 1, max: 1, run: s.tier.release},
		"tier claim":   {usage: "TIER CLAIM", summary: "Let this cluster delete objects, and no other copy of it.", run: s.tier.claim},
		"tier adopt":   {usage: "TIER ADOPT cluster", summary: "Declare a cluster dead, so that this one may delete its objects.", min: 1, max: 1, run: s.tier.adopt},

		"secret compare": {usage: "SECRET COMPARE mark [mark ...]", summary: "Tell which of these marks the cluster secrets of each node have.", min: 1, max: 4, run: s.credentials.secretCompare},

		"upgrade status":   {usage: "UPGRADE STATUS", summary: "Show the version and the feature levels of each node, and the cluster's active level.", run: s.upgrades.show},
		"upgrade finalize": {usage: "UPGRADE FINALIZE", summary: "Raise the active level. After that, no node can go back to the version before.", run: s.upgrades.finalizeNow},
		"upgrade auto":     {usage: "UPGRADE AUTO ON|OFF", summary: "Finalize each upgrade as soon as all nodes have the new version, or only by hand.", min: 1, max: 1, run: s.upgrades.setAuto},
	}
	maps.Copy(all, s.backupOperations())
	return all
}

// backupOperations returns the subcommands for backups and exports.
func (s *services) backupOperations() subcommands {
	return subcommands{
		"backup map":      {usage: "BACKUP MAP", summary: "For millrace backup: the cluster map.", run: s.backups.clusterMap},
		"backup secrets":  {usage: "BACKUP SECRETS", summary: "The secrets that key the hashes in a repository.", run: s.backups.secrets},
		"backup hold":     {usage: "BACKUP HOLD name from repository", summary: "Keep all cold entries that are in use from a time on, in ms.", min: 3, max: 3, run: s.holds.put},
		"backup cold":     {usage: "BACKUP COLD blocks", summary: "Some blocks of a segment in the bucket.", min: 1, max: 1, run: s.cold.read},
		"backup open":     {usage: "BACKUP OPEN token shard", summary: "Open a view of a shard.", min: 2, max: 2, run: s.backups.open},
		"backup sum":      {usage: "BACKUP SUM token shard node key", summary: "The checksum of a piece of that view.", min: 4, max: 4, run: s.backups.piece("sum")},
		"backup read":     {usage: "BACKUP READ token shard node key", summary: "The piece itself.", min: 4, max: 4, run: s.backups.piece("read")},
		"backup range":    {usage: "BACKUP RANGE token shard node lo hi bytes", summary: "For millrace export: the first keys of a range of that view, or the last if bytes is negative.", min: 6, max: 6, run: s.backups.span("range")},
		"backup names":    {usage: "BACKUP NAMES token shard node lo hi", summary: "Only the names in such a range.", min: 5, max: 5, run: s.backups.span("names")},
		"backup log":      {usage: "BACKUP LOG shard after until", summary: "The records after an index, up to a time.", min: 3, max: 3, run: s.backups.records},
		"backup keep":     {usage: "BACKUP KEEP token", summary: "Keep the views for another 30 seconds.", min: 1, max: 1, run: s.backups.lease("keep")},
		"backup close":    {usage: "BACKUP CLOSE token", summary: "Close the views.", min: 1, max: 1, run: s.backups.lease("close")},
		"backup archived": {usage: "BACKUP ARCHIVED until every", summary: "Note how far an archive is, in ms; 0 forgets it.", min: 2, max: 2, run: s.backups.archived},
		"backup report":   {usage: "BACKUP REPORT repository total [id time bytes new-bytes ...]", summary: "Note the newest backups of a repository; a total of 0 forgets it.", min: 2, max: maxReportWords, run: s.catalog.report},
		"backups":         {usage: "BACKUPS", summary: "Show the backups that were reported, and how far the archive is.", run: s.catalog.show},
	}
}

// parts returns the requests that a node answers about itself; see gather.
func (s *services) parts() subcommands {
	return subcommands{
		"streams":      {min: 1, max: 10, run: listingPart(s.listings, census.Streams)},
		"groups":       {min: 1, max: 10, run: listingPart(s.listings, census.Groups)},
		"queues":       {min: 1, max: 12, run: listingPart(s.listings, census.Queues)},
		"queuehistory": {min: 2, max: maxSeries + 3, run: s.recorder.queuePart},
		"overdue":      {run: s.listings.overduePart},
		"history":      {min: 1, max: maxSeries + 2, run: s.recorder.part},
		"events":       {max: 4, run: s.events.part},
		"digest":       {min: 1, max: 1, run: s.digests.part},
		"mirrors":      {run: s.mirrors.progressPart},
		"open":         {min: 2, max: 2, run: s.backups.openPart},
		"piece":        {min: 4, max: 4, run: s.backups.piecePart},
		"range":        {min: 5, max: 5, run: s.backups.rangePart},
		"names":        {min: 4, max: 4, run: s.backups.namesPart},
		"log":          {min: 3, max: 3, run: s.backups.logPart},
		"secret":       {run: s.backups.secretPart},
		"lease":        {min: 2, max: 2, run: s.backups.leasePart},
		"archived":     {min: 2, max: 2, run: s.backups.archivedPart},
		"report":       {min: 3, max: 1 + maxReportWords, run: s.catalog.reportPart},
		"backups":      {run: s.catalog.part},
		"tier":         {max: 1, run: s.tier.part},
		"dropped":      {min: 1, max: 1, run: s.tier.droppedPart},
		"clients":      {max: limit.ClientListWords, run: clientsPart(s.exporter.router)},
		"doctor":       {run: s.doctor.part},
		"password":     {min: 1, max: 2, run: s.password.history.part},
		"outsiders":    {run: s.health.outsiders.part},
		"passwordfile": {run: s.health.password.part},
		"clock":        {run: s.timeResets.part},
		"reach":        {run: s.health.reaches.part},
		"policies":     {run: s.health.policies.part},
		"fitness":      {min: 2, max: 2, run: s.health.fitness.part},
		"greet":        {min: 1, max: 1, run: s.name.part},
		sentinelPart:   {min: 1, max: 1, run: s.sentinels.part},
		askersPart:     {min: 1, max: 1, run: slotAskersPart(s.exporter.router)},
		"review":       {min: 2, max: 1 + placement.MaxUsers, run: reviewPart(s.exporter.router)},
		"pubsub":       {min: 1, max: 1 + router.MaxPubSubWords, run: pubsubPart(s.exporter.router)},

		"scripts":   {run: s.scripts.part},
		"hotkeys":   {min: 1, max: 1, run: s.hotKeys.part},
		"databases": {run: s.databases.part},
		"keysizes":  {min: 1, max: 5, run: s.keySizes.part},
	}
}

// operator runs MILLRACE NODE, SHARD and CLUSTER: it checks that a change is safe, and makes it in the map.
type operator struct {
	members      *members
	shards       *shardClient
	health       *health
	closeClients func(most int) (left int)
}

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
	case errors.Is(err, call.ErrTimeout), errors.Is(err, call.ErrCold):
		return resp.Err("TRYAGAIN " + err.Error())
	case err != nil:
		return resp.Err("ERR " + err.Error())
	}
	b, err := json.Marshal(result)
	if err != nil {
		return resp.Err("ERR " + err.Error())
	}
	return resp.Bulk(b)
}

// A subcommand of DEBUG or MILLRACE runs on this node.
type subcommand struct {
	usage   string
	summary string
	min     int // least number of arguments
	max     int // greatest number of arguments
	run     runFunc
}

// runFunc runs a subcommand. argv are its arguments, without its name.
type runFunc func(ctx context.Context, argv []string) resp.Value

// subcommands are the subcommands of one command by name in lower case. A name has one word or two,
// such as "upgrade status".
type subcommands map[string]subcommand

// run runs the subcommand of a command that words name.
func (s subcommands) run(ctx context.Context, command string, words [][]byte) resp.Value {
	argv := make([]string, len(words))
	for i, w := range words {
		argv[i] = string(w)
	}
	if len(argv) == 1 && strings.EqualFold(argv[0], "help") {
		return s.help(command)
	}
	for length := 1; length <= min(2, len(argv)); length++ {
		cmd, ok := s[strings.ToLower(strings.Join(argv[:length], " "))]
		if args := len(argv) - length; ok && cmd.min <= args && args <= cmd.max {
			return cmd.run(ctx, argv[length:])
		}
	}
	text := fmt.Sprintf("ERR unknown subcommand or wrong number of arguments for '%.128s'. Try %s HELP.", argv[0], command)
	if command == "MILLRACE" { // DEBUG keeps the text of Redis
		text += s.advice(argv)
	}
	return resp.Err(text)
}

// advice returns a sentence to follow the refusal of argv: the usage of its subcommand, or else which word is unknown.
func (s subcommands) advice(argv []string) string {
	for length := 1; length <= min(2, len(argv)); length++ {
		if cmd, ok := s[strings.ToLower(strings.Join(argv[:length], " "))]; ok {
			return " Usage: " + cmd.usage
		}
	}
	if len(argv) < 2 || strings.EqualFold(argv[0], "secret") {
		return ""
	}
	return " There is no action " + quoteWord(argv[1]) + "."
}

// help answers the usage and summary of all subcommands.
func (s subcommands) help(command string) resp.Value {
	lines := []resp.Value{resp.Simple(command + " <subcommand> [<arg> [value] [opt] ...]. Subcommands are:")}
	for _, name := range slices.Sorted(maps.Keys(s)) {
		lines = append(lines, resp.Simple(s[name].usage), resp.Simple("    "+s[name].summary))
	}
	return resp.Array(append(lines, resp.Simple("HELP"), resp.Simple("    Shows this list."))...)
}

// errSyntax is Redis's reply to a word that a command does not know.
var errSyntax = resp.Err("ERR syntax error")

// quoteWord quotes an argument for a refusal. It leaves out the part before an @, because a misplaced URL may have a password.
func quoteWord(word string) string {
	if at := strings.LastIndexByte(word, '@'); at > 0 {
		word = "..." + word[at:]
	}
	return detail.Quote(word)
}

// unexpected returns errSyntax with the word that caused it.
func unexpected(word string) resp.Value {
	return resp.Err(string(errSyntax.Str) + ": unexpected " + quoteWord(word))
}

// notInteger returns the refusal of a word that is no number, or not one that the command takes.
func notInteger(word string) resp.Value {
	return resp.Err("ERR value is not an integer or out of range: got " + quoteWord(word))
}

// switches returns which of the known words, in lower case, are in argv. It refuses any other word.
func switches(argv []string, known ...string) (has map[string]bool, refusal *resp.Value) {
	has = make(map[string]bool)
	for _, word := range argv {
		name := strings.ToLower(word)
		if !slices.Contains(known, name) {
			return nil, new(unexpected(word))
		}
		has[name] = true
	}
	return has, nil
}
