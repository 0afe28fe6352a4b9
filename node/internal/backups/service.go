package backups

import (
	"sync"

	"millrace/node/internal/gather"
	"millrace/node/internal/members"
	"millrace/node/internal/replicas"
	"millrace/node/internal/shardclient"
	"millrace/node/internal/subcommand"
	"millrace/node/internal/tiering"
	"millrace/node/placement"
	"millrace/raftlog"
	"millrace/resp"
)

// errNotJoined makes the tool turn to another node. After ERR, an archive would take its records for lost.
var errNotJoined = resp.Err("CLUSTERDOWN " + members.ErrNoCluster.Error())

// Env is what backups need of their node.
type Env struct {
	Members  *members.Roster
	Replicas *replicas.Set
	Shards   *shardclient.Client
	Gatherer *gather.Gatherer
	Log      *raftlog.DB      // keeps the secret, and the report of the archive
	Tier     *tiering.Storage // nil without a bucket
	DiskFull func() bool      // whether the disk is nearly full
	NowMS    func() int64     // this node's clock
}

// Service runs MILLRACE BACKUP.
type Service struct {
	Env
	archive archiveReport
	configs configChanges
	catalog backupCatalog
	holds   backupHolds
	cold    backupCold

	mu   sync.Mutex
	sets map[string]*viewSet // the open views by token; guarded by mu, with all that they hold
}

// New returns a service without open views. It must be given each new cluster map with NoteMap.
func New(env Env) *Service {
	b := &Service{Env: env, sets: make(map[string]*viewSet)}
	b.archive.load(env.Log.Store(placement.MetaShard), env.NowMS())
	b.configs = configChanges{nowMS: env.NowMS}
	b.catalog = backupCatalog{gatherer: env.Gatherer, nowMS: env.NowMS, archive: b.ArchiveStatus}
	b.holds = backupHolds{tier: env.Tier, shards: env.Shards}
	b.cold = backupCold{tier: env.Tier, reading: make(chan struct{}, maxColdReads)}
	return b
}

// NoteMap takes a new cluster map, so that an archive learns when users and settings have changed.
func (b *Service) NoteMap(m *placement.Map) { b.configs.note(m) }

// Commands returns the subcommands of MILLRACE that b runs.
func (b *Service) Commands() subcommand.Table {
	return subcommand.Table{
		"backup map":      {Usage: "BACKUP MAP", Summary: "For millrace backup: the cluster map.", Run: b.clusterMap},
		"backup secrets":  {Usage: "BACKUP SECRETS", Summary: "The secrets that key the hashes in a repository.", Run: b.secrets},
		"backup hold":     {Usage: "BACKUP HOLD name from repository", Summary: "Keep all cold entries that are in use from a time on, in ms.", Min: 3, Max: 3, Run: b.holds.put},
		"backup cold":     {Usage: "BACKUP COLD blocks", Summary: "Some blocks of a segment in the bucket.", Min: 1, Max: 1, Run: b.cold.read},
		"backup open":     {Usage: "BACKUP OPEN token shard", Summary: "Open a view of a shard.", Min: 2, Max: 2, Run: b.open},
		"backup sum":      {Usage: "BACKUP SUM token shard node key", Summary: "The checksum of a piece of that view.", Min: 4, Max: 4, Run: b.piece("sum")},
		"backup read":     {Usage: "BACKUP READ token shard node key", Summary: "The piece itself.", Min: 4, Max: 4, Run: b.piece("read")},
		"backup range":    {Usage: "BACKUP RANGE token shard node lo hi bytes", Summary: "For millrace export: the first keys of a range of that view, or the last if bytes is negative.", Min: 6, Max: 6, Run: b.span("range")},
		"backup names":    {Usage: "BACKUP NAMES token shard node lo hi", Summary: "Only the names in such a range.", Min: 5, Max: 5, Run: b.span("names")},
		"backup log":      {Usage: "BACKUP LOG shard after until", Summary: "The records after an index, up to a time.", Min: 3, Max: 3, Run: b.records},
		"backup keep":     {Usage: "BACKUP KEEP token", Summary: "Keep the views for another 30 seconds.", Min: 1, Max: 1, Run: b.lease("keep")},
		"backup close":    {Usage: "BACKUP CLOSE token", Summary: "Close the views.", Min: 1, Max: 1, Run: b.lease("close")},
		"backup archived": {Usage: "BACKUP ARCHIVED until every", Summary: "Note how far an archive is, in ms; 0 forgets it.", Min: 2, Max: 2, Run: b.archived},
		"backup report":   {Usage: "BACKUP REPORT repository total [id time bytes new-bytes ...]", Summary: "Note the newest backups of a repository; a total of 0 forgets it.", Min: 2, Max: maxReportWords, Run: b.catalog.report},

		"backups": {Usage: "BACKUPS", Summary: "Show the backups that were reported, and how far the archive is.", Run: b.catalog.show},
	}
}

// Parts returns the requests that b answers for a gather.Gatherer.
func (b *Service) Parts() subcommand.Table {
	return subcommand.Table{
		"open":     {Min: 2, Max: 2, Run: b.openPart},
		"piece":    {Min: 4, Max: 4, Run: b.piecePart},
		"range":    {Min: 5, Max: 5, Run: b.rangePart},
		"names":    {Min: 4, Max: 4, Run: b.namesPart},
		"log":      {Min: 3, Max: 3, Run: b.logPart},
		"secret":   {Run: b.secretPart},
		"lease":    {Min: 2, Max: 2, Run: b.leasePart},
		"archived": {Min: 2, Max: 2, Run: b.archivedPart},
		"report":   {Min: 3, Max: 1 + maxReportWords, Run: b.catalog.reportPart},
		"backups":  {Run: b.catalog.part},
	}
}
