package features

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"millrace/admin"
	"millrace/test/cluster"
)

// A move takes the streams of all features to another name, shard, node or cluster.
type move struct {
	name   string
	args   []string // of the source's server
	shards int      // of the source; zero: two
	suffix string   // that the move appends to the names
	// prepare, unless nil, runs while the source is still empty.
	prepare func(t *testing.T, source *cluster.Cluster)
	// move returns the node that has the streams afterwards, and the output of the tools that were used.
	move  func(t *testing.T, source *cluster.Cluster) (target *cluster.Node, said string)
	loses map[string]loss // by the name of a feature
	// differs has expressions for the paths of a sight that the move may change in any stream.
	differs []string
	// large limits the move to the feature "everything", whose stream is then too large for RESTORE.
	large bool
	// refusesCold says that a stream with cold entries stays under its name.
	refusesCold bool
}

const (
	mirrorsPage     = "how-to/mirrors.md"
	migrationPage   = "how-to/migration.md"
	exportPage      = "reference/export.md"
	becomesOrdinary = "An RDB file has a partitioned stream as one ordinary stream"
	notExported     = "Redis has no place for schedules, policies and fences, and the format has none for idempotent IDs"
	notLocal        = "local limits"
	goesBack        = "A group without retries gets all entries from its oldest pending one on"
)

var (
	lostDeadLetter = map[string]loss{"letters": {page: "reference/queues.md", manual: "Set DEAD-LETTER again after COPY and RESTORE"}}

	// lostScripts needs no word of a tool, because clients send a script again when they get NOSCRIPT.
	lostScripts = loss{page: "reference/scripts.md", manual: "Mirrors, exports and imports do not copy scripts"}

	// lostPending is the loss of a group without retries. Nothing would take its pending entries from workers that are gone.
	lostPending = loss{mirrorsPage, goesBack, goesBack}

	lostByPromotion = map[string]loss{
		"script":          lostScripts,
		"pending":         lostPending,
		"limits":          lostPending,
		"ordered":         lostPending,
		"fair":            lostPending,
		"cold":            lostPending,
		"cold-partitions": lostPending,
		"local-limit":     {mirrorsPage, notLocal, notLocal},
		"sets":            {mirrorsPage, "sorted sets, users | are not copied", "Only streams are copied"},
		"lists":           {mirrorsPage, "sorted sets, users | are not copied", "Only streams are copied"},
	}
	lostByFailback = map[string]loss{
		"pending":         lostPending,
		"limits":          lostPending,
		"ordered":         lostPending,
		"fair":            lostPending,
		"cold":            lostPending,
		"cold-partitions": lostPending,
	}
	lostByExport = map[string]loss{
		"script":            lostScripts,
		"policy":            {migrationPage, notExported, "a stream's retention"},
		"delete-empty":      {migrationPage, notExported, "a stream's retention"},
		"everything":        {migrationPage, notExported, "a stream's retention"},
		"retries":           {migrationPage, notExported, "retry policies"},
		"letters":           {migrationPage, notExported, "retry policies"},
		"delayed":           {migrationPage, notExported, "delayed or repeating entries"},
		"repeating":         {migrationPage, notExported, "delayed or repeating entries"},
		"expiry":            {migrationPage, notExported, "a stream's retention"},
		"compaction":        {migrationPage, notExported, "a stream's retention"},
		"limits":            {migrationPage, notExported, "retry policies"},
		"filter":            {migrationPage, notExported, "filters"},
		"fence":             {migrationPage, notExported, "a stream's fence"},
		"idmp":              {migrationPage, notExported, "idempotent IDs"},
		"ordered":           {exportPage, "An RDB file has no place for ORDERED", "order of groups"},
		"fair":              {exportPage, "An RDB file has no place for ORDERED", "order of groups"},
		"partitions":        {exportPage, becomesOrdinary, "become ordinary ones"},
		"converted":         {exportPage, becomesOrdinary, "become ordinary ones"},
		"partitioned-queue": {migrationPage, notExported, "retry policies"},
		"local-limit":       {migrationPage, notLocal, notLocal},
		"cold-partitions":   {exportPage, becomesOrdinary, "become ordinary ones"},
	}
	lostByImport = map[string]loss{
		"script":          lostScripts,
		"local-limit":     {migrationPage, notLocal, notLocal},
		"cold-partitions": {migrationPage, notLocal, notLocal},
	}
)

// The paths of a sight that some moves change.
const (
	// deadLetter is not copied by a command, because nobody has checked that its user may write there.
	deadLetter = `/dead-letter$`
	// localLimits suit only the disks of one cluster.
	localLimits = `/local-max\w+$`
	// keyDeadline moves by a few milliseconds in a scan, which copies the time to live because two clusters have two clocks.
	keyDeadline = `^PEXPIRETIME`
	// inRedisFormat are the times of consumers, and the lags that only Millrace can count.
	inRedisFormat = `/(active-time|seen-time|lag)$`
	// coldLag is an estimate for a stream with deleted entries, which depends on the blocks that are in the bucket or in a cache.
	coldLag = `/lag$`
	// ofPlainWorkers are the consumers and pending entries of the groups reader and slow, which have no retries. A mirror
	// also counts the lags that its source cannot.
	ofPlainWorkers = `(CONSUMERS|XPENDING) KEY (reader|slow)|/(reader|slow)/(consumers|pending|pel-count)|/reader/lag$`
	// counters count the entries that were lost, or that lacked a key.
	counters = `/(trimmed|trimmed-pending|missed|keyless)$`
)

var moves = []move{
	{name: "none", move: func(_ *testing.T, c *cluster.Cluster) (*cluster.Node, string) { return c.Nodes[0], "" }},
	{name: "rename", suffix: ":new", move: byCommand("RENAME")},
	{name: "copy", suffix: ":new", move: byCommand("COPY"), loses: lostDeadLetter, differs: []string{deadLetter}, refusesCold: true},
	{name: "restore", suffix: ":new", move: byPayload, loses: lostDeadLetter, differs: []string{deadLetter}, refusesCold: true},
	{name: "split", move: cluster.BySplit, shards: 1},
	{name: "snapshot", move: cluster.BySnapshot, shards: 1, args: []string{"--replicas=1"}},
	{name: "backup", move: cluster.ByBackup},
	{name: "archive", prepare: startArchive, move: byArchive},
	{name: "promotion", move: byPromotion, loses: lostByPromotion, differs: []string{localLimits, ofPlainWorkers}},
	{name: "failback", move: byFailback, loses: lostByFailback, differs: []string{ofPlainWorkers}},
	{name: "export", move: byExport, loses: lostByExport, differs: []string{localLimits, inRedisFormat, counters}},
	{name: "lines", move: byLines, loses: lostByImport, differs: []string{localLimits}},
	{name: "large-lines", move: byLines, large: true},
	{name: "scan", move: byScan, loses: lostByImport, differs: []string{localLimits, keyDeadline}},
	{name: "large-scan", move: byScan, large: true, differs: []string{keyDeadline}},
}

// newTarget starts a cluster with the stream-policies of the source.
func newTarget(t *testing.T) *cluster.Cluster {
	target := cluster.StartSingle(t)
	cluster.MustDo(t, cluster.AdminConn(t, target.Nodes[0]), "CONFIG", "SET", "stream-policies", featurePolicies)
	return target
}

// refuses reports whether the command cannot move the feature's stream. If so, it runs the command and checks the refusal.
func (f feature) refuses(t *testing.T, c *admin.Conn, words ...string) bool {
	t.Helper()
	var why string
	switch {
	case f.partitioned:
		why = "on a partitioned stream"
	case f.cold && words[0] != "RENAME":
		why = "with cold entries"
	default:
		return false
	}
	if _, err := c.Do(words...); !admin.Refused(err, "ERR "+words[0]+" is not supported "+why) {
		t.Errorf("%q: %v", words, err)
	}
	return true
}

func byCommand(name string) func(*testing.T, *cluster.Cluster) (*cluster.Node, string) {
	return func(t *testing.T, source *cluster.Cluster) (*cluster.Node, string) {
		c := cluster.AdminConn(t, source.Nodes[0])
		for _, f := range features {
			if words := []string{name, f.key(), f.key() + ":new"}; !f.refuses(t, c, words...) {
				cluster.MustDo(t, c, words...)
			}
		}
		return source.Nodes[0], ""
	}
}

func byPayload(t *testing.T, source *cluster.Cluster) (*cluster.Node, string) {
	c := cluster.AdminConn(t, source.Nodes[0])
	for _, f := range features {
		if !f.refuses(t, c, "DUMP", f.key()) {
			cluster.MustDo(t, c, "RESTORE", f.key()+":new", strings.Replace(cluster.MustDo(t, c, "PEXPIRETIME", f.key()), "-1", "0", 1), cluster.MustDo(t, c, "DUMP", f.key()), "ABSTTL")
		}
	}
	return source.Nodes[0], ""
}

func archiveOf(c *cluster.Cluster) string { return filepath.Join(c.Dir(), "archive") }

// startArchive begins the archive with a backup of the empty source, so that a restore gets all state from the saved records.
func startArchive(t *testing.T, source *cluster.Cluster) {
	cluster.MustExec(t, 0, "backup", "init", archiveOf(source))
	cluster.Background(t, source.Binary(), "backup", "archive", archiveOf(source), "--every=200ms", cluster.AddrFlag(source))
	awaitArchive(t, source)
}

// awaitArchive waits until the archive has all writes so far.
func awaitArchive(t *testing.T, source *cluster.Cluster) {
	now := time.Now()
	cluster.Eventually(t, "the archive reaches the present", func() bool {
		var backups []struct{ Until time.Time }
		if err := json.Unmarshal([]byte(cluster.MustExec(t, 0, "backup", "list", archiveOf(source), "-o", "json")), &backups); err != nil {
			t.Fatal(err)
		}
		return len(backups) == 1 && backups[0].Until.After(now)
	})
}

func byArchive(t *testing.T, source *cluster.Cluster) (*cluster.Node, string) {
	awaitArchive(t, source)
	dir := filepath.Join(t.TempDir(), "data")
	said := cluster.MustExec(t, 0, cluster.WithTier(source, "backup", "restore", archiveOf(source), dir, "--yes")...)
	return cluster.StartOn(t, dir, cluster.WithTier(source)...).Nodes[0], said
}

// promoted returns a cluster that has mirrored source, and was promoted after source had died.
func promoted(t *testing.T, source *cluster.Cluster) (target *cluster.Cluster, said string) {
	target = newTarget(t)
	said = cluster.MustExec(t, 0, "mirror", "create", "dc", "--from", source.Nodes[0].Addr.Client, "--yes", cluster.AddrFlag(target))
	cluster.AwaitMirrored(t, target.Nodes[0])
	cluster.MustExec(t, 0, "mirror", "verify", "dc", cluster.AddrFlag(target))
	source.Kill(source.Nodes[0])
	return target, said + cluster.MustExec(t, 0, "mirror", "promote", "dc", "--yes", cluster.AddrFlag(target))
}

func byPromotion(t *testing.T, source *cluster.Cluster) (*cluster.Node, string) {
	target, said := promoted(t, source)
	return target.Nodes[0], said
}

func byFailback(t *testing.T, source *cluster.Cluster) (*cluster.Node, string) {
	other, _ := promoted(t, source)
	source.Restart(source.Nodes[0])
	source.WaitHealthy()
	return source.Nodes[0], cluster.MustExec(t, 0, "mirror", "failback", "dc", "--grace=0", "--from", other.Nodes[0].Addr.Client, "--yes", cluster.AddrFlag(source))
}

func byExport(t *testing.T, source *cluster.Cluster) (*cluster.Node, string) {
	file, target := filepath.Join(t.TempDir(), "all.rdb"), newTarget(t)
	said := cluster.MustExec(t, 10, cluster.WithTier(source, "export", file, cluster.AddrFlag(source))...)
	return target.Nodes[0], said + cluster.MustExec(t, 0, "import", "--from=rdb:"+file, cluster.AddrFlag(target))
}

func byLines(t *testing.T, source *cluster.Cluster) (*cluster.Node, string) {
	file, target := filepath.Join(t.TempDir(), "all.jsonl"), newTarget(t)
	said := cluster.MustExec(t, 0, cluster.WithTier(source, "export", file, cluster.AddrFlag(source))...)
	return target.Nodes[0], said + cluster.MustExec(t, 0, "import", "--from="+file, cluster.AddrFlag(target))
}

func byScan(t *testing.T, source *cluster.Cluster) (*cluster.Node, string) {
	target := newTarget(t)
	return target.Nodes[0], cluster.MustExec(t, 0, "import", "--scan", "--yes", "--from=redis://"+source.Nodes[0].Addr.Client, cluster.AddrFlag(target))
}
