package level

// Seven is the level after release 1.2. A check names one of the rules below instead.
const Seven = 7

// TrimsFinish lets a trim that stops at its bound go on: in the steps of a router, or else by itself.
const TrimsFinish = Seven

// RepliesFit lowers the bounds of the replies of XREAD and XCLAIM in a record, and brings _XWEIGH and the option _ROOM.
const RepliesFit = Seven

// LayeredBackups is the level from which backups store only the records that have changed, and use MILLRACE BACKUP SECRETS.
// Release 1.2 cannot read such a repository, so it stays as it is for as long as the cluster can go back to that release.
const LayeredBackups = Seven

// ArchivesAreRemembered lets a node store the last report of an archive, so that it outlasts a restart.
const ArchivesAreRemembered = Seven

// BackupRanges is the level that a node must serve for MILLRACE BACKUP RANGE and NAMES.
const BackupRanges = Seven

// StreamedSnapshots lets a leader send the tables of a snapshot while it makes them. The receiver must serve it; it need not be active.
const StreamedSnapshots = Seven

// ReplicasDropState lets a replica delete its outdated state to make room for a copy. Release 1.2 would let such a replica vote as
// an intact one, so this waits until no node can go back to that release.
const ReplicasDropState = Seven

// TrimsSpareJobs makes a trim pass over the entries that are pending in a group with retries, and a careful MINID over those that
// an ordered group has held back.
const TrimsSpareJobs = Seven

// LossesAreCounted adds to a group's missed entries the pending ones that a limit takes, and those whose deadline passes.
const LossesAreCounted = Seven

// WrongUnitsAreRefused refuses a command whose duration or time is a bare number in the wrong unit.
const WrongUnitsAreRefused = Seven

// AutoIDsHaveTimes makes DELAY or AT a part of the idempotent ID that IDMPAUTO gives an entry.
const AutoIDsHaveTimes = Seven

// RecalledReads lets a consumer store what its latest reads have delivered, and brings _XRECALL and the option _ATTEMPT.
const RecalledReads = Seven

// MinIDsSpareHeldBack brings _XPOSITIONS, by which the MINID of a partitioned stream spares the entries that a group has yet to deliver.
const MinIDsSpareHeldBack = Seven

// AgesOutlastSteps lets trims by age and the UNTIL of a schedule wait after a step of the clock. Records tell of a start of their
// author, and the system record keeps the steps.
const AgesOutlastSteps = Seven

// LogOutsEndSessions brings SESSION.END, by which the cluster map keeps the sessions of the console that were logged out.
const LogOutsEndSessions = Seven

// ConnectionsRekey is the level that a node must serve to get the proof of a new cluster secret on an open connection.
const ConnectionsRekey = Seven

// BucketsAreClaimed brings TIER.CLAIM, by which a cluster tells itself from its copies before it deletes objects in its bucket.
const BucketsAreClaimed = Seven

// LagHasAge adds lag-ms to XINFO GROUPS key POLICY.
const LagHasAge = Seven

// FilterFailuresStay keeps an entry on which the filter of a group fails: it stays pending, or becomes a dead letter.
const FilterFailuresStay = Seven

// RewindsKeepParked lets a group that is moved backwards keep its parked entries, and keeps such a move from skipping entries in a partition.
const RewindsKeepParked = Seven

// LastDeliveriesAreAlone gives the last delivery of an entry only to a consumer that holds nothing else, and nothing else to that consumer.
const LastDeliveriesAreAlone = Seven

// StoredNamesNeedSelect refuses a script the stored names of a database that its user may not select.
const StoredNamesNeedSelect = Seven

// ExportsKeepInheritance lets an export tell the options that a stream has from stream-policies from its own. Release 1.2 refuses such a file.
const ExportsKeepInheritance = Seven

// CopiesKeepCounts adds the counts of trimmed, missed and keyless entries to the payloads of DUMP and to exports. Release 1.2 refuses both.
const CopiesKeepCounts = Seven

// StreamsLoadInPieces brings XPART ADOPT, and the drafts of ordinary streams.
const StreamsLoadInPieces = Seven

// MirrorsCarryState brings _STATE and _SETSTATE, by which a mirror copies all the state of a stream, and stops the deadlines of its copies.
const MirrorsCarryState = Seven

// LoweringsAreCounted makes a stream count the XSETIDs that lower its last ID, and brings _MIRRORLOWERED.
const LoweringsAreCounted = Seven

// FailbacksDrain brings the state "draining" of a mirror, in which the groups of a promoted cluster give out no jobs.
const FailbacksDrain = Seven

// FailbacksConfirmCopies brings _MIRROR COPIED, by which a failback tells the paused cluster that the other one has all its delayed entries.
const FailbacksConfirmCopies = Seven

// MirrorsStartOver brings _MIRROR RENEW, by which a mirror compares all its copies again after its source has lost writes.
const MirrorsStartOver = Seven

// SchedulesNameZones stores the zone of a cron expression and the version of its rules, and brings _OUTDATED and _REZONE, by which
// a leader with newer rules corrects the schedule.
const SchedulesNameZones = Seven

// ConditionsGuardTransactions lets an EXEC do nothing if an IFLAST or a FENCE in it fails.
const ConditionsGuardTransactions = Seven

// ConditionalIntents lets a transaction with conditions span shards.
const ConditionalIntents = Seven

// PartitionNamesAreKept refuses a command that would create an ordinary stream under the name of a partition by accident.
const PartitionNamesAreKept = Seven

// ForwardsFollowEachScale forwards the XADD of a transaction through each partition that has had its key since the commit.
const ForwardsFollowEachScale = Seven

// PlacesFollowTheCut lets an origin or a parent give the places of MAX-PENDING back as soon as it can spare them.
const PlacesFollowTheCut = Seven

// LedgersAnswerAtOnce lets a root divide a group's limits in the call that brings a partition's news, and not in a later _DUE.
const LedgersAnswerAtOnce = Seven

// EmptyStreamsGo brings the option DELETE-EMPTY.
const EmptyStreamsGo = Seven

// Vacuum brings the commands by which deleted data is forced out of the state.
const Vacuum = Seven
