package admin

import (
	"fmt"
	"slices"
	"strings"
)

// Problem is something that an operator should know about the cluster.
type Problem struct {
	Code     string   `json:"code"` // the kind of problem, for programs: it does not change
	Severity Severity `json:"severity"`
	Subject  Subject  `json:"subject"`
	Text     string   `json:"text"`
	Remedy   string   `json:"remedy"`
}

// String returns what is wrong and what helps, on one line.
func (p Problem) String() string { return p.Text + "; " + p.Remedy }

// Subject names the part that has a problem, for programs: "cluster", "shard 3", or "node" and the node's whole ID.
type Subject string

// OfCluster is the subject of a problem that concerns no single node or shard.
const OfCluster Subject = "cluster"

// OfNode returns the subject for the node with an ID.
func OfNode(id string) Subject { return Subject("node " + id) }

// OfShard returns the subject for a shard.
func OfShard(id uint32) Subject { return Subject(fmt.Sprint("shard ", id)) }

// Severity tells how urgent a problem is.
type Severity string

const (
	// Critical problems make commands fail.
	Critical Severity = "critical"
	// Warning problems harm nobody yet, but one more failure may.
	Warning Severity = "warning"
	// Notice problems leave the cluster healthy. They must not hold up a restart that waits for that.
	Notice Severity = "notice"
)

// Rank returns 0 for the most urgent severity.
func (s Severity) Rank() int { return slices.Index([]Severity{Critical, Warning, Notice}, s) }

// Kind is a kind of problem. Status, metrics, alerts and docs/reference/problems.md share its code.
type Kind struct {
	Code     string
	Severity Severity
	Meaning  string
	Remedy   string
}

// WithRemedy returns k with a remedy that fits one case better.
func (k Kind) WithRemedy(remedy string) Kind {
	k.Remedy = remedy
	return k
}

// Kinds has all kinds of problems.
var Kinds []Kind

func kind(code string, severity Severity, meaning, remedy string) Kind {
	Kinds = append(Kinds, Kind{code, severity, meaning, remedy})
	return Kinds[len(Kinds)-1]
}

// The kinds of problems, the most urgent first.
var (
	NotReady = kind("not-ready", Critical, "The node does not serve clients yet, or not any more.",
		"wait, and read the node's log if it stays so")
	ShardHalted = kind("shard-halted", Critical, "A replica has met a record that it cannot apply, and does nothing any more.",
		"docs/how-to/recovery.md says what to do")
	ReplicaConflict = kind("replica-conflict", Critical, "A replica has committed records that the rest of its shard lacks: other disks have forgotten them, or its own node was rolled back and served alone. It has halted, and keeps its files.",
		"keep the directory of that node, because it has the only copy of acknowledged writes; docs/how-to/recovery.md says how to get them out and go on")
	WritesMaybeLost = kind("writes-maybe-lost", Critical, "A leader was elected by nodes that had lost the ends of their logs, so that the newest acknowledged writes may be gone.",
		"docs/how-to/recovery.md says what to check; restarting the node with SIGTERM ends this report")
	NoLeader = kind("no-leader", Critical, "A shard has no leader, so that its commands are refused.",
		"start the nodes that are down; a majority of each shard's replicas is enough, and everything goes on by itself. Only if their disks are lost: docs/how-to/recovery.md")
	DiskFull = kind("disk-full", Critical, "A disk is nearly full. Its node leads nothing, and refuses commands that need room.",
		"enlarge the disk, or let workers drain their queues; millrace key list shows the largest keys, and docs/how-to/recovery.md other ways to make room")
	WorkersHeld = kind("workers-held", Critical, "The disks are so full that workers get NOSPACE when they take a job, so that the jobs which they hold can still be kept. No queued job is lost.",
		"stop or slow the producers: workers resume by themselves within a minute, and drain their queues; if they do not, enlarge the disks")
	UserHeld = kind("user-held", Notice, "A disk is more than halfway from a user's limit:disk to full. The workers of that user get NOSPACE when they take a job, and do not resume by themselves. No queued job is lost.",
		"raise the limit with ACL SETUSER name limit:disk=N, or make room; see docs/how-to/users.md")
	CertificateEnded = kind("certificate-expired", Critical, "A certificate has expired, so that new connections fail.",
		"replace the files; the node reads them again by itself")
	TierUnreachable = kind("tier-unreachable", Critical, "A node cannot use the bucket of tiered storage. Reads of cold entries answer TRYAGAIN, and uploads pause, so that the disks fill. No entry is dropped.",
		"millrace tier status shows the error of each node; check its --tier, its credentials, and the mount or the network")
	TierLost = kind("tier-lost", Critical, "A read or millrace tier verify has found a segment that is missing from the bucket, is damaged, or fits no identity of the node. Reads of these entries answer TIERLOST. The problem ends when the segment can be read again, or its entries are dropped or trimmed.",
		"millrace tier verify --deep names all such segments; put back the object or the identity, or give the entries up with millrace tier drop")
	TimeStandsStill = kind("time-stands-still", Critical, "The time of a shard is more than ten seconds ahead of the clocks, because they were set back. Until they have caught up, no key expires, no delayed entry comes, no pending entry gets idle, and a deadline before the shard's time counts as passed.",
		"set the clocks of all nodes right, and run millrace cluster reset-time; its --dry-run shows which deadlines stay late")
	ReplicaDiffers = kind("replica-differs", Warning, "A replica has other data than its leader. millrace verify names the slots.",
		"it is a bug or a broken disk: docs/how-to/recovery.md says what to do")
	LogLost = kind("log-lost", Warning, "The disk of a node has forgotten synced writes, or its directory is an earlier copy. Its replicas vote only while all voters answer, until leaders have brought them up to date.",
		"start all nodes that are down, and stop or remove no other one: they may have the only copy of a write")
	TierIdentityMissing = kind("tier-identity-missing", Warning, "A node lacks the identity with which another node has encrypted segments. If it leads their shard, reads of these entries answer TIERLOST.",
		"add that identity to the --tier-identity-file of each node and restart them; keep all identities that were in use")
	TierDeletionsFailing = kind("tier-deletions-failing", Warning, "A node can read the bucket of tiered storage, but fails to delete garbage there. Deleted entries stay in the bucket, and are billed.",
		"check the node's right to delete and to list, and the locks of the objects; release a hold that cannot be read")
	TierClaimedByOther = kind("tier-claimed-by-other", Warning, "Another cluster with the same ID has the claim on the bucket, so one of the two runs on copies of the other's disks. This one deletes nothing there, and the other may delete segments that this one needs.",
		"if this is the copy, stop it, or restart it with a copy of the bucket and run millrace tier claim. If this is the cluster to keep, stop the other one, and run millrace tier claim and millrace tier verify here")
	TierClaimWaits = kind("tier-claim-waits", Notice, "All nodes have started after a reboot or at new places, as a copy would. They delete nothing in the bucket until an original has had time to renew its claim.",
		"nothing, after a reboot or a move; millrace tier claim ends the wait. If this is a copy, stop it before the wait ends, or restart it with a copy of the bucket")
	TierBacklog = kind("tier-backlog", Warning, "A disk is short of room, and streams are far beyond their local limits. Their writers are slowed to the rate of the uploads, or get NOSPACE if uploads have stalled. Other keys are served.",
		"millrace tier status shows why uploads fail; otherwise add room, trim these streams, or give them more partitions, which upload side by side")
	TierLifecycleRule = kind("tier-lifecycle-rule", Warning, "A lifecycle rule of the bucket deletes or archives objects of tiered storage. They are the only copy of cold entries, also for backups.",
		"remove the rule, or limit it to another prefix; nodes read the rules again within a minute. Let retention delete old entries")
	ReplicaSilent = kind("replica-silent", Warning, "Replicas of a node do not answer, although the node is not known to be down.",
		"start the node if it has just ended; otherwise read its log, and check the network to its peer address")
	ReplicaBehind = kind("replica-behind", Warning, "A voter is too far behind to stand in for another one, or its node has not caught up since a crash.",
		"wait until it has caught up, and stop no other node before")
	ReplicaRefused = kind("replica-refused", Warning, "A node has no room for the copy or the records of a replica, so that the replica cannot catch up.",
		"enlarge its disk or remove other files from it, or delete data; stop no other node before the replica has caught up")
	ReplicaRecopied = kind("replica-recopied", Warning, "A replica gets one snapshot after another, and does not catch up.",
		"the logs of both nodes say why. If the leader's disk is too full to hold the log during a copy, make room there, raise snapshot-rate, or slow the writers")
	ReplicaMissing = kind("replica-missing", Warning, "A shard or the cluster map has fewer complete copies or fewer voters than it should. If the cluster lacks nodes for them, see few-replicas.",
		"wait until it has its copy, and stop no other node before")
	NodeUnreachable = kind("node-unreachable", Warning, "A node is down, or the network to it is.",
		"start it. If it is lost for good, millrace status names the command that takes it out")
	IntentOld = kind("intent-old", Warning, "A transaction over several shards, or a change of a partitioned stream, was committed half a minute ago and is not complete.",
		"it is finished by itself when all its shards have leaders")
	MirrorStalled = kind("mirror-stalled", Warning, "A mirror has not caught up for half a minute, because its source is silent or a stream cannot be copied.",
		"millrace mirror list names the cause. If the source is lost, run millrace mirror promote")
	MirrorDraining = kind("mirror-draining", Warning, "The groups of a promoted mirror give out no jobs, because a failback is under way or was interrupted.",
		"let millrace mirror failback end, or run it again. To give it up, run millrace mirror promote")
	FiguresOld = kind("figures-old", Warning, "The lags and depths of a shard are more than ten seconds old, or missing. Lists, metrics and the alerts on them may be wrong meanwhile.",
		"wait if the shard has a new leader; otherwise its node is overloaded, and millrace shard list names the busy shard")
	LogMended = kind("log-mended", Notice, "The disk of a node had forgotten synced writes, or its directory was an earlier copy. The node votes as usual again.",
		"find out why the disk forgot; restarting the node with SIGTERM ends this report")
	MirrorBehind = kind("mirror-behind", Notice, "A mirror is more than a minute behind its source, so that a promotion would lose the writes since.",
		"resume it if it is paused; otherwise millrace mirror list shows whether it catches up")
	MirrorOmits = kind("mirror-omits", Notice, "A stream belongs to those of a mirror, as their dead letters or by its {tag}, and is not copied.",
		"create a second mirror with a prefix of its name")
	ArchiveBehind = kind("archive-behind", Notice, "The archive has stopped, so that newer moments cannot be restored.",
		"start millrace backup archive again, and read its log. If it was ended for good, send MILLRACE BACKUP ARCHIVED 0 0 while all nodes run")
	FewReplicas = kind("few-replicas", Notice, "The cluster has fewer nodes than each shard should have replicas. "+
		"This is a warning, and the cluster is not healthy, if it was meant to have more: after a restore, a recovery or the removal of a node, or after replicas was raised.",
		"add nodes: replicas move to them by themselves")
	ReplicaCopied = kind("replica-copying", Notice, "A replica gets a snapshot.",
		"millrace cluster set snapshot-rate makes that faster or slower")
	MovesPaused = kind("moves-paused", Notice, "An operator has paused all copies to new replicas.",
		"millrace cluster set moves on ends that")
	ShardWaits = kind("shard-split-waits", Notice, "A split was asked for, and is not done yet.",
		"it is split when all its replicas have caught up; millrace shard unsplit takes that back")
	ShardLarge = kind("shard-large", Notice, "A shard is too large or too busy.",
		"trim the largest streams, or use several or partitioned ones")
	ShardCrowded = kind("shard-crowded", Notice, "Replicas of a shard share a locality, although another one has a node. "+
		"The text names a place that has a majority of a shard or of the cluster map, if the nodes allow a spread without one.",
		"a replica moves by itself, unless the shard is pinned, moves are paused, or the other place has no room")
	LeadersAway = kind("leaders-away", Notice, "Shards are led outside the leader-locality, so the clients in that place wait longer.",
		"a leader returns by itself once the place has a healthy replica of its shard; start or undrain the nodes there, or bring a replica with millrace shard move")
	UpgradeOpen = kind("upgrade-open", Notice, "All nodes have a new version, and its features are still switched off.",
		"run millrace cluster upgrade finalize once you do not want to go back")
	SlotHot = kind("slot-hot", Notice, "One stream, one {tag} or one numbered database keeps a shard busy, so that a split would not help.",
		"millrace hotkeys names the busiest keys; use several streams or a partitioned one, or move queues to other databases")
	DatabaseShared = kind("database-shared", Notice, "Some clients write to a database by its number, and others through --default-db, as those with the URL /0 do. They share their keys, so one application's FLUSHDB deletes the jobs of the other.",
		"give --default-db a number that no application selects, such as 15, once the queues have drained; restarting the nodes ends this report")
	NodeIsDead = kind("node-dead", Notice, "A node was silent for so long that others get its replicas. This is a warning until they have them.",
		"wait for the copies; then start it, or remove it with millrace node forget")
	NodeDrained = kind("node-drained", Notice, "An operator has drained a node.",
		"millrace node undrain ends that")
	NodeLeaves = kind("node-leaving", Notice, "An operator has decommissioned or replaced a node. This is a warning while that node is down.",
		"stop it when it can be stopped; millrace node undrain keeps it")
	CertificateEnding = kind("certificate-expires", Notice, "A certificate expires soon.",
		"replace the files; the node reads them again by itself")
	OtherSecrets = kind("other-secrets", Notice, "A change of the cluster secret is not complete.",
		"give all nodes the same file with cluster secrets")
	PasswordDiffers = kind("password-differs", Notice, "The password file of a node is wrong, or a change of the files is not complete. The other nodes keep their password.",
		"put the right password into the file of that node and restart it, or go on until all nodes have the new one; docs/how-to/users.md says how to replace a forgotten password")
	PoliciesWait = kind("stream-policies-wait", Notice, "A node was started with new stream-policies. The cluster keeps its rules until a majority of the nodes has the new ones.",
		"restart the other nodes with the same setting, or take it back on this one")
	TierDiffers = kind("tier-settings-differ", Notice, "A change of the settings of tiered storage is not complete: a node lacks the bucket, or the identity with which another node encrypts.",
		"give all nodes the same --tier and --tier-identity-file before streams get local limits")
)

// The kinds that show in measurements over time. Alerts and millrace doctor find them; a Status does not.
var (
	SyncStuck = kind("sync-stuck", Critical, "A sync of the Raft log has not returned. After ten seconds the node exits with 15.",
		"read the kernel's log, and replace the disk if it hangs again")
	SyncSlow = kind("sync-slow", Warning, "Syncs of the Raft log are slow, and each write waits for one.",
		"keep other programs off this disk, or drain the node and give it a faster one")
	LeaderFlapping = kind("leader-flapping", Warning, "A shard elects again and again. Its commands wait during each election.",
		"millrace events names the node that loses its leadership; look at its network, disk and processors")
	DiskFilling = kind("disk-filling", Warning, "At the rate of the last hour, a disk is full within four hours.",
		"millrace key list names the largest keys; give streams a retention and queues more workers, delete keys with millrace key delete, or add a node")
	TierUploadsFailing = kind("tier-uploads-failing", Warning, "A node can read the bucket of tiered storage, but its uploads fail. Streams grow beyond their local limits.",
		"millrace tier status shows the last error; check the node's right to write, and the room in the bucket")
	CompactionBehind = kind("compaction-behind", Warning, "A disk cannot compact as fast as clients write. Writes will be held up.",
		"add nodes, or use faster disks")
	Overloaded = kind("overloaded", Warning, "Commands are refused with OVERLOADED, because a queue is full.",
		"millrace shard list names the busy shard; split it, or let clients send less at once; if large-rate is set, large reads may need more of it")
	InDoubt = kind("in-doubt", Warning, "Clients were told that the outcome of a write is unknown.",
		"millrace events shows the change of leader; producers that use IDMP can repeat such writes")
	ClockSkew = kind("clock-skew", Warning, "The clock of a node differs from the others by more than a second.",
		"repair the time service of its machine")
	GroupLag = kind("group-lag", Warning, "A group reads more slowly than its stream grows, or its entries wait long.",
		"millrace group info shows its state and the age of its lag; start more consumers")
	_ = kind("group-stuck", Warning, "A group is paused or beyond the end of its stream, its filter fails, it keeps spent entries, or its workers neither take nor acknowledge entries.",
		"millrace group list --sort state names the reason, and millrace group info shows the command that mends it")
	_ = kind("group-losing-entries", Warning, "Trims or deadlines take entries before a group has finished them.",
		"start more workers, and trim with ACKED; millrace group info shows the command, and the number of missed entries")
	QueueGrowing = kind("queue-growing", Warning, "Jobs arrive in a list faster than its workers take them.",
		"millrace queue info shows its rates and its waiting workers; start more workers")
	_ = kind("dead-jobs", Warning, "A job framework has given up on jobs, and keeps them in a sorted set.",
		"read their errors in the framework's own dashboard, and retry them there")
	QueueStuck = kind("queue-stuck", Warning, "Jobs wait in a list, and nobody takes them.",
		"start its workers, and check that they use this database and this name; millrace queue info shows the oldest job")
	PartitionsUncounted = kind("partitions-uncounted", Warning, "Partitions of a stream do not answer the census. The stream and its groups have no series meanwhile, so their alerts cannot fire.",
		"millrace status names shards without a leader, and millrace shard list the busy ones")
	PendingOld = kind("pending-old", Warning, "An entry was delivered long ago, and is not acknowledged.",
		"millrace group pending names its consumer and its state; claim a taken entry, or give the group an ACK-TIMEOUT; a spent one needs a DEAD-LETTER stream or an XACK")
	DeadLetters = kind("dead-letters", Warning, "A group has given entries up.",
		"millrace dlq peek shows them with the reasons; mend the consumer, and run millrace dlq replay")
	ScriptsOverBudget = kind("scripts-over-budget", Warning, "A script needed more work or memory than one call may do, and was undone. A job queue that repeats this script stalls. Status reports a script, a transaction or a command that is refused again and again.",
		"let the call do less at a time. In Laravel 9 or later, set migration_batch_size to 10 in config/queue.php and restart the workers; for older ones, docs/how-to/frameworks.md has a command that moves the due jobs in parts. millrace script list shows the script, and its error names the limit and its setting")
	CommandsRefused = kind("commands-refused", Warning, "Commands in the databases 1 to 15 were refused for a reason that Redis does not have. Some clients swallow such errors, so their applications may not know.",
		"the node's log names the client, the command and the error; see docs/reference/errors.md")
	PopsDropped = kind("pops-dropped", Warning, "A popped element was not confirmed, and could not return to its key. Unless its client had received it, a job is lost.",
		"find what wrote another type to the key of a queue, or which mirror took it over; see docs/design/pops.md")
)

// Problems collects problems.
type Problems []Problem

// Add adds a problem of a kind.
func (l *Problems) Add(k Kind, of Subject, format string, args ...any) {
	*l = append(*l, Problem{k.Code, k.Severity, of, fmt.Sprintf(format, args...), k.Remedy})
}

// Healthy reports whether l has notices only.
func (l Problems) Healthy() bool {
	return !slices.ContainsFunc(l, func(p Problem) bool { return p.Severity != Notice })
}

// Why returns the problems on one line.
func (s *Status) Why() string {
	texts := make([]string, len(s.Problems))
	for i, p := range s.Problems {
		texts[i] = p.Text
	}
	return strings.Join(texts, "; ")
}
