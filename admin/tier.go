package admin

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Tier answers MILLRACE TIERING. Its counts of cold data come from the census, and so are a few seconds old.
type Tier struct {
	Cluster string   `json:"cluster"` // the names of new objects begin with this ID
	Adopted []string `json:"adopted"` // dead clusters whose objects this one may delete
	GraceMS int64    `json:"grace_ms"`
	Cold
	// Garbage counts the objects that wait for the end of the grace, for a hold or for an adoption. GarbageBytes is their size.
	Garbage      int64      `json:"garbage"`
	GarbageBytes int64      `json:"garbage_bytes"`
	Holds        []Hold     `json:"holds"`
	Nodes        []TierNode `json:"nodes"`
	// Gaps has a sentence for each part that could not be read. The numbers are too low then.
	Gaps []string `json:"gaps"`
}

// Cold counts entries in the bucket.
type Cold struct {
	ColdEntries  int64 `json:"cold_entries"`
	ColdBytes    int64 `json:"cold_bytes"` // before compression
	ColdSegments int64 `json:"cold_segments"`
}

// Add adds the numbers of other to c.
func (c *Cold) Add(other Cold) {
	c.ColdEntries += other.ColdEntries
	c.ColdBytes += other.ColdBytes
	c.ColdSegments += other.ColdSegments
}

// Hold keeps the segments that were in use during a period from being deleted.
type Hold struct {
	Name   Text  `json:"name"`
	Note   Text  `json:"note"`
	FromMS int64 `json:"from_ms"` // since the Unix epoch
	ToMS   int64 `json:"to_ms"`   // 0 for a period without an end
}

// Period returns the period of h for people to read.
func (h *Hold) Period() string {
	if h.ToMS == 0 {
		return "from " + moment(h.FromMS) + " on"
	}
	return moment(h.FromMS) + " to " + moment(h.ToMS)
}

// TierNode is one node's use of the bucket. Its counters begin at the node's start.
type TierNode struct {
	Node      string `json:"node"`
	Bucket    Text   `json:"bucket"` // empty if the node has no --tier
	Encrypted bool   `json:"encrypted"`
	// Identities has the end of the public key of each identity. The first one encrypts.
	Identities []Text `json:"identities,omitempty"`
	// Unreachable says why the node cannot use the bucket. It is empty if it can, or if it has none and leads no cold entries.
	Unreachable Text `json:"unreachable,omitempty"`
	// Undeletable says why the node fails to delete garbage from a bucket that it can read.
	Undeletable Text `json:"undeletable,omitempty"`
	// Claimed says that the node has its cluster's claim on the bucket, without which it deletes nothing from feature level 7 on.
	Claimed bool `json:"claimed,omitempty"`
	// ClaimWaitMS is the time for which the node, which may be a copy, still waits before it takes the claim.
	ClaimWaitMS int64 `json:"claim_wait_ms,omitempty"`
	// RivalClaimMS is the time at which another copy of the cluster last renewed the claim, since the Unix epoch. It is 0 without one.
	RivalClaimMS int64 `json:"rival_claim_ms,omitempty"`
	// Braked counts the streams that are far beyond their local limits while room is short, if their writers are slowed or refused.
	Braked int64 `json:"braked,omitempty"`
	// HarmfulRules describes some lifecycle rules of the bucket that delete or archive its objects.
	HarmfulRules []Text `json:"harmful_rules,omitempty"`
	// Lost describes some segments that reads or checks have found lost.
	Lost           []Text `json:"lost,omitempty"`
	Cold                  // in the shards that the node leads
	Waiting        int64  `json:"waiting"` // streams that wait for an upload
	Uploads        int64  `json:"uploads"`
	UploadedBytes  int64  `json:"uploaded_bytes"`
	UploadFailures int64  `json:"upload_failures"`
	Deleted        int64  `json:"deleted"` // objects
	Fetched        int64  `json:"fetched"` // blocks
	FetchedBytes   int64  `json:"fetched_bytes"`
	CacheBytes     int64  `json:"cache_bytes"`
	LastError      Text   `json:"last_error,omitempty"` // of an upload or a deletion
}

// State returns "ok", "no bucket", "unreachable", "segments lost", "no claim", or "failing" after a failed upload or deletion.
func (n *TierNode) State() string {
	switch {
	case n.Bucket == "":
		return "no bucket"
	case n.Unreachable != "":
		return "unreachable"
	case len(n.Lost) > 0:
		return "segments lost"
	case n.RivalClaimMS > 0, n.ClaimWaitMS > 0:
		return "no claim"
	case n.LastError != "":
		return "failing"
	}
	return "ok"
}

// AddProblems adds the problems of n. who names the node in a sentence.
func (n *TierNode) AddProblems(who string, to *Problems) {
	if n.Unreachable != "" {
		to.Add(TierUnreachable, OfNode(n.Node), "%s cannot use the bucket: %v", who, n.Unreachable)
	}
	for _, rule := range n.HarmfulRules {
		to.Add(TierLifecycleRule, OfNode(n.Node), "%s finds that cold entries are in danger: %v", who, rule)
	}
	if n.Undeletable != "" {
		to.Add(TierDeletionsFailing, OfNode(n.Node), "%s cannot delete garbage from the bucket: %v", who, n.Undeletable)
	}
	if n.RivalClaimMS > 0 {
		to.Add(TierClaimedByOther, OfNode(n.Node), "%s deletes nothing in the bucket: another copy of this cluster has the claim, and last renewed it at %s", who, moment(n.RivalClaimMS))
	}
	if n.ClaimWaitMS > 0 {
		minutes := (n.ClaimWaitMS + 59_999) / 60_000
		to.Add(TierClaimWaits, OfNode(n.Node), "%s may run on a copy of a disk, so it deletes nothing in the bucket for another %s", who, Counted(minutes, "minute"))
	}
	if n.Braked > 0 {
		to.Add(TierBacklog, OfNode(n.Node), "%s slows or refuses writers, because room is short and uploads lag; streams far beyond their local limits: %d", who, n.Braked)
	}
	if len(n.Lost) > 0 {
		to.Add(TierLost, OfNode(n.Node), "%s: %v%s", who, n.Lost[0], textIf(len(n.Lost) > 1, "; other segments failed too"))
	}
}

// Problems returns the problems of all nodes, and the differences between their settings.
func (t *Tier) Problems() (all Problems) {
	for i := range t.Nodes {
		t.Nodes[i].AddProblems(fmt.Sprintf("node %.8s", t.Nodes[i].Node), &all)
	}
	t.AddDifferences(&all)
	return all
}

// AddDifferences adds a problem for each node that lacks a bucket or an identity which other nodes use. Operators change
// these settings node by node, so a difference is only a notice until there are entries that the node could not read.
func (t *Tier) AddDifferences(to *Problems) {
	hasBucket := slices.ContainsFunc(t.Nodes, func(n TierNode) bool { return n.Bucket != "" })
	hasCold := slices.ContainsFunc(t.Nodes, func(n TierNode) bool { return n.ColdSegments > 0 })
	for i := range t.Nodes {
		switch n := &t.Nodes[i]; {
		case n.Bucket != "":
			t.addMissingIdentity(n, to)
		case n.Unreachable != "": // AddProblems reports it
		case hasCold:
			to.Add(TierUnreachable, OfNode(n.Node), "node %.8s was started without --tier, and the cluster has cold entries", n.Node)
		case hasBucket:
			to.Add(TierDiffers, OfNode(n.Node), "node %.8s was started without --tier, so the shards that it leads upload nothing", n.Node)
		}
	}
}

// addMissingIdentity adds one problem if n cannot decrypt the segments of another node.
func (t *Tier) addMissingIdentity(n *TierNode, to *Problems) {
	var writer *TierNode
	for i := range t.Nodes {
		other := &t.Nodes[i]
		if len(other.Identities) > 0 && !slices.Contains(n.Identities, other.Identities[0]) && (writer == nil || other.Uploads > writer.Uploads) {
			writer = other
		}
	}
	if writer == nil {
		return
	}
	k := TierDiffers
	if writer.Uploads > 0 {
		k = TierIdentityMissing
	}
	to.Add(k, OfNode(n.Node), "node %.8s lacks the identity with which node %.8s encrypts; its public key ends with %v", n.Node, writer.Node, writer.Identities[0])
}

// Facts describes the bucket and its content line by line.
func (t *Tier) Facts() []Fact {
	var buckets []string
	for i := range t.Nodes {
		if n := &t.Nodes[i]; n.Bucket != "" {
			buckets = append(buckets, n.Bucket.String()+textIf(n.Encrypted, " (encrypted)"))
		}
	}
	slices.Sort(buckets)
	var f facts
	f.add(true, "bucket", cmp.Or(strings.Join(slices.Compact(buckets), ", "), "none"))
	f.add(true, "cluster", t.Cluster)
	f.add(len(t.Adopted) > 0, "adopted", strings.Join(t.Adopted, ", "))
	f.add(true, "cold", Size(uint64(t.ColdBytes))+": "+Counted(t.ColdEntries, "entry")+" in "+Counted(t.ColdSegments, "segment"))
	f.add(true, "garbage", Size(uint64(t.GarbageBytes))+" in "+Counted(t.Garbage, "object"))
	f.add(true, "grace", millis(t.GraceMS))
	return f
}

// Tier runs MILLRACE TIERING.
func (c *Conn) Tier() (t Tier, err error) {
	err = c.Operate(&t, "TIERING")
	return t, err
}

// PlanRelease plans to drop a hold.
func (c *Conn) PlanRelease(name string) (Plan, error) {
	t, err := c.Tier()
	if err != nil {
		return Plan{}, err
	}
	p, period := Plan{Words: []string{"MILLRACE", "TIER", "RELEASE", name}}, "in its period"
	if i := slices.IndexFunc(t.Holds, func(h Hold) bool { return h.Name == Text(name) }); i >= 0 {
		period = t.Holds[i].Period()
	} else if len(t.Gaps) == 0 { // otherwise it may be a hold that cannot be read
		return Plan{}, fmt.Errorf("there is no hold %v; millrace tier status lists them", Text(name))
	}
	p.Effect = fmt.Sprintf("Lets the nodes delete the garbage that was in use %s. Backups and restored clusters that rely on this hold then lose cold entries.", period)
	return p, nil
}

// PlanAdopt plans to take over the objects of a dead cluster.
func PlanAdopt(cluster string) Plan {
	return Plan{[]string{"MILLRACE", "TIER", "ADOPT", cluster}, fmt.Sprintf(
		"Lets this cluster delete the objects of cluster %v once it needs them no more. If that cluster or another one that was restored from it still runs, it loses cold entries.", Text(cluster))}
}

// PlanClaim plans to take the claim on the bucket from any other copy of the cluster.
func PlanClaim() Plan {
	return Plan{[]string{"MILLRACE", "TIER", "CLAIM"},
		"Lets this cluster delete objects in the bucket, and stops all other copies of it from doing so. If this is a copy and the original is still needed, the original loses cold entries."}
}

// LostSegment is a segment that the bucket cannot give.
type LostSegment struct {
	Shard  uint32 `json:"shard"`
	Object Text   `json:"object"`
	// FirstID and LastID bound the entries that may be unreadable.
	FirstID string `json:"first_id"`
	LastID  string `json:"last_id"`
	Cause   Text   `json:"cause"`
	// Stream names the stream, and Key the key that has the entries: the stream itself, or one of its partitions.
	// Both are empty below feature level 4, and for a user who may not read the stream.
	Stream    Text `json:"stream"`
	Key       Text `json:"key"`
	Partition *int `json:"partition,omitempty"`
	// Entries is an upper bound of the unreadable entries: some of them may have been deleted.
	Entries int64 `json:"entries"`
	// MaybeSound says that the object is archived or fits no identity of the node, so that its bytes may be intact.
	MaybeSound bool `json:"maybe_sound"`
}

// TierStep answers MILLRACE TIER CHECK: some segments of one shard were read.
type TierStep struct {
	Segments  int64         `json:"segments"`
	ReadBytes int64         `json:"read_bytes"`
	Lost      []LostSegment `json:"lost"`
	Next      string        `json:"next"` // the cursor of the next step; "0" after the last one
}

// MaxNamedObjects bounds the lost segments and the unknown objects that are named. All are counted.
const MaxNamedObjects = 1000

// TierObjects answers MILLRACE TIER OBJECTS: the bucket's list is compared with the manifests and the garbage lists.
type TierObjects struct {
	Objects     int64 `json:"objects"`
	ObjectBytes int64 `json:"object_bytes"`
	// Unknown objects have the name of this cluster or of an adopted one, and no shard knows them. Nothing deletes them.
	Unknown      []Text `json:"unknown"`
	UnknownCount int64  `json:"unknown_count"`
	UnknownBytes int64  `json:"unknown_bytes"`
	// Others has the number of objects of each other cluster, and Borrowed the number of them that this one uses or has as garbage.
	Others   map[string]int64 `json:"others"`
	Borrowed map[string]int64 `json:"borrowed"`
}

// TierReport is the result of VerifyTier.
type TierReport struct {
	Segments  int64         `json:"segments"`
	ReadBytes int64         `json:"read_bytes"`
	Lost      []LostSegment `json:"lost"`
	LostCount int64         `json:"lost_count"`
	TierObjects
}

// VerifyTier lets the node read the last block of each segment from the bucket, or all blocks if deep is set, and
// look for unknown objects. It calls progress after each step. After an error, the report has the findings so far.
func (c *Conn) VerifyTier(deep bool, progress func(*TierReport)) (TierReport, error) {
	r := TierReport{Lost: []LostSegment{}, Unknown: []Text{}, Others: map[string]int64{}, Borrowed: map[string]int64{}}
	err := c.checkTier(deep, func(step *TierStep) {
		r.Segments, r.ReadBytes, r.LostCount = r.Segments+step.Segments, r.ReadBytes+step.ReadBytes, r.LostCount+int64(len(step.Lost))
		r.Lost = append(r.Lost, step.Lost[:min(len(step.Lost), MaxNamedObjects-len(r.Lost))]...)
		progress(&r)
	})
	if err == nil {
		err = c.Operate(&r.TierObjects, "TIER", "OBJECTS")
	}
	return r, err
}

// checkTier runs TIER CHECK over all shards, and calls each with the result of each step.
func (c *Conn) checkTier(deep bool, each func(*TierStep)) error {
	done := map[uint32]bool{}
	for { // a split makes a new shard, which may have segments that the old one had yet to show
		var shards []ShardStatus
		if err := c.Operate(&shards, "SHARD", "LIST"); err != nil {
			return err
		}
		if shards = slices.DeleteFunc(shards, func(s ShardStatus) bool { return s.ID == 0 || done[s.ID] }); len(shards) == 0 {
			return nil
		}
		for _, s := range shards {
			if err := c.verifyShardTier(s.ID, deep, each); err != nil {
				return err
			}
			done[s.ID] = true
		}
	}
}

func (c *Conn) verifyShardTier(shard uint32, deep bool, each func(*TierStep)) error {
	for cursor := ""; cursor != "0"; {
		words := []string{"TIER", "CHECK", fmt.Sprint(shard), cmp.Or(cursor, "0")}
		if deep {
			words = append(words, "DEEP")
		}
		var step TierStep
		if err := c.Operate(&step, words...); err != nil {
			return err
		}
		each(&step)
		cursor = cmp.Or(step.Next, "0")
	}
	return nil
}

// lastCopies names the copies that a drop destroys although the bucket has lost the entries.
const lastCopies = " A node may still serve these entries from its cache: save them first with millrace stream export, and restart no node before that." +
	" A mirror of the stream deletes them too, and may have the last copy: export them there first."

// PlanDropLost checks all segments as VerifyTier does, and plans one command for each lost segment of a stream or a
// partition, up to MaxNamedObjects. It refuses a segment that may be sound, unless force is set.
func (c *Conn) PlanDropLost(stream string, deep, force bool) (commands [][]string, effect string, err error) {
	var lost []LostSegment
	more, unnamed := int64(0), false
	err = c.checkTier(deep, func(step *TierStep) {
		for _, l := range step.Lost {
			switch {
			case l.Stream != Text(stream) && l.Key != Text(stream):
				unnamed = unnamed || l.Key == ""
			case len(lost) < MaxNamedObjects:
				lost = append(lost, l)
			default:
				more++
			}
		}
	})
	switch {
	case err != nil:
		return nil, "", err
	case len(lost) == 0 && unnamed:
		return nil, "", errors.New("a lost segment has no name: dropping it needs feature level 4 (see millrace cluster upgrade), and a user who may read its stream")
	case len(lost) == 0:
		return nil, "", fmt.Errorf("no lost segment of %v was found%s", Text(stream), textIf(!deep, "; --deep also finds damage within a segment"))
	}
	entries := int64(0)
	for _, l := range lost {
		if l.MaybeSound && !force {
			return nil, "", fmt.Errorf("%v may be sound (%v): thaw it or add its identity, or give it up with --force", l.Object, l.Cause)
		}
		words := []string{"MILLRACE", "TIER", "DROP", string(l.Key), string(l.Object), l.LastID}
		if l.MaybeSound {
			words = append(words, "FORCE")
		}
		commands, entries = append(commands, words), entries+l.Entries
	}
	effect = fmt.Sprintf("Deletes up to %s of %v for good: those that cannot be read from %s%s. All other entries stay.",
		Counted(entries, "entry"), Text(stream), Counted(int64(len(lost)), "lost segment"), textIf(len(lost) > 1, ", with one such command for each"))
	return commands, effect + textIf(more > 0, " Run it again for "+Counted(more, "further segment")+".") + lastCopies, nil
}
