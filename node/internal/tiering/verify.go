package tiering

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/internal/base/level"
	"millrace/internal/format/cold"
	"millrace/internal/format/partition"
	"millrace/internal/objstore"
	"millrace/internal/protocol/call"
	"millrace/node/internal/subcommand"
	"millrace/node/tier"
	"millrace/resp"
	"millrace/router"
)

// `millrace tier verify` sends TIER CHECK for all shards, in steps, and then TIER OBJECTS. Neither changes any data.

const (
	// checkStep is the time after which TIER CHECK begins no further segment.
	checkStep = 2 * time.Second
	// checkTimeout limits one TIER CHECK or TIER OBJECTS, with its wait for another one. It then answers TRYAGAIN.
	checkTimeout = 5 * time.Minute
	// checkSegments is the number of segments that a check reads at once, and checkReads the number of blocks of each.
	checkSegments = 8
	checkReads    = 4
)

// exclusively runs check while no other one runs on this node, and only if the bucket is the right one. Otherwise
// all segments would seem lost.
func (o *Operator) exclusively(ctx context.Context, check func(context.Context) (any, error)) resp.Value {
	if err := o.lacksBucket(); err != nil {
		return subcommand.Reply(nil, err)
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	select {
	case o.checking <- struct{}{}:
		defer func() { <-o.checking }()
	case <-ctx.Done():
		return resp.Err("TRYAGAIN other checks of the bucket keep this node busy")
	}
	quick, stop := context.WithTimeout(ctx, holdTimeout)
	defer stop()
	if err := o.Tier.Keeper.Check(quick); err != nil {
		return bucketFailed(err)
	}
	result, err := check(ctx)
	if final := errors.Is(err, errNotDropped) || errors.Is(err, call.ErrInDoubt); err != nil && !final {
		return resp.Err(fmt.Sprintf("TRYAGAIN %v", admin.Text(err.Error())))
	}
	return subcommand.Reply(result, err)
}

// checkCursor is a place in the manifests of a shard. Its text is "0" at the start and the end, and otherwise "PAGE:OBJECT",
// with an "n" in front if named is set.
type checkCursor struct {
	named bool   // whether the pages are those of _TIERUSED, which name the streams, or those of _TIERSEGMENTS
	page  []byte // the cursor of that command, in hex in the text
	after string // the last object of that page that is done, or ""
}

func (c checkCursor) String() string {
	if len(c.page) == 0 && c.after == "" {
		return "0"
	}
	text := hex.EncodeToString(c.page) + ":" + c.after
	if c.named {
		return "n" + text
	}
	return text
}

func parseCheckCursor(s string) (c checkCursor, ok bool) {
	if s == "0" {
		return c, true
	}
	s, named := strings.CutPrefix(s, "n")
	page, after, found := strings.Cut(s, ":")
	decoded, err := hex.DecodeString(page)
	return checkCursor{named, decoded, after}, found && err == nil
}

// MILLRACE TIER CHECK shard cursor [DEEP]: reads the next segments of a shard from the bucket, past the caches.
func (o *Operator) check(ctx context.Context, argv []string) resp.Value {
	s, err := o.Members.ShardNamed(argv[0])
	if err != nil {
		return subcommand.Reply(nil, err)
	}
	from, okCursor := parseCheckCursor(argv[1])
	has, refusal := subcommand.Switches(argv[2:], "deep")
	if refusal != nil {
		return *refusal
	}
	if !okCursor {
		return subcommand.Unexpected(argv[1])
	}
	if argv[1] == "0" {
		from.named = o.Members.Table().Map().Level >= level.LostSegments
	}
	return o.exclusively(ctx, func(ctx context.Context) (any, error) { return o.checkPage(ctx, s.ID, from, has["deep"]) })
}

// checkPage checks segments up to the end of one page. If the last segment of the step before has left the page, the
// page begins again.
func (o *Operator) checkPage(ctx context.Context, shard uint32, from checkCursor, deep bool) (admin.TierStep, error) {
	page, err := o.usedPage(ctx, shard, from)
	if err != nil {
		return admin.TierStep{}, err
	}
	step := admin.TierStep{Lost: []admin.LostSegment{}, Next: checkCursor{named: from.named, page: page.Next}.String()}
	todo := page.Segments[1+slices.IndexFunc(page.Segments, func(s cold.UsedSegment) bool { return s.Object == from.after }):]
	lost, began := make([]*admin.LostSegment, len(todo)), time.Now()
	g, reading := errgroup.WithContext(ctx)
	g.SetLimit(checkSegments)
	for i := range todo {
		refs := todo[i].LiveRefs()
		if !deep {
			refs = refs[len(refs)-1:]
		}
		for _, ref := range refs {
			step.ReadBytes += int64(ref.Size)
		}
		step.Segments++
		g.Go(func() error {
			failures, err := lostBlocks(reading, o.Tier.Bucket, refs)
			if len(failures) > 0 {
				lost[i] = describeLoss(shard, &todo[i], failures, deep)
			}
			if err == nil {
				o.noteCheck(shard, from, refs, failures)
			}
			return err
		})
		if time.Since(began) > checkStep || reading.Err() != nil {
			step.Next = checkCursor{from.named, from.page, todo[i].Object}.String()
			break
		}
	}
	if err := g.Wait(); err != nil {
		return step, err
	}
	reads := o.Readable(router.UserOf(ctx))
	for _, l := range lost {
		if l == nil {
			continue
		}
		if !reads([]byte(l.Stream)) && !reads([]byte(l.Key)) {
			l.Stream, l.Key, l.Partition = "", "", nil
		}
		step.Lost = append(step.Lost, *l)
	}
	step.Lost, err = o.stillUsed(ctx, shard, from, step.Lost)
	return step, err
}

// lostBlocks reads blocks of one segment, and returns the failures of those that are lost, in their order.
func lostBlocks(ctx context.Context, b *tier.Bucket, refs []cold.Ref) ([]*cold.Lost, error) {
	failures := make([]*cold.Lost, len(refs))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(checkReads)
	for i, ref := range refs {
		g.Go(func() error {
			_, err := b.Get(ctx, ref)
			if errors.As(err, &failures[i]) {
				return nil
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, fmt.Errorf("read %s: %w", refs[0].Object, err)
	}
	return slices.DeleteFunc(failures, func(l *cold.Lost) bool { return l == nil }), nil
}

// maybeSound reports whether a block could be read with another identity, or after its object is thawed.
func maybeSound(l *cold.Lost) bool {
	return tier.LacksIdentity(l) || errors.Is(l, objstore.ErrArchived)
}

// describeLoss returns the report on s. Unless deep is set, only its last block was read, so that all are in doubt.
func describeLoss(shard uint32, s *cold.UsedSegment, failures []*cold.Lost, deep bool) *admin.LostSegment {
	refs := s.LiveRefs()
	if deep {
		refs = nil
		for _, l := range failures {
			refs = append(refs, l.Ref)
		}
	}
	lost := &admin.LostSegment{
		Shard: shard, Object: admin.Text(s.Object), Key: admin.Text(s.Key), Stream: admin.Text(s.Key),
		FirstID: refs[0].First.String(), LastID: refs[len(refs)-1].Last.String(),
		Cause: admin.Text(failures[0].Cause.Error()), MaybeSound: slices.ContainsFunc(failures, maybeSound),
	}
	if root, p, ok := partition.ParseName(s.Key); ok {
		lost.Stream, lost.Partition = admin.Text(root), &p
	}
	for _, ref := range refs {
		lost.Entries += int64(ref.Count)
	}
	return lost
}

// stillUsed returns the lost segments that the manifests still have from a cursor on. The others were trimmed, and
// deleted in order, during the check.
func (o *Operator) stillUsed(ctx context.Context, shard uint32, from checkCursor, lost []admin.LostSegment) ([]admin.LostSegment, error) {
	gone := make(map[admin.Text]bool)
	for _, l := range lost {
		gone[l.Object] = true
	}
	for more := true; more && len(gone) > 0; more = len(from.page) > 0 {
		page, err := o.usedPage(ctx, shard, from)
		if err != nil {
			return nil, err
		}
		for i := range page.Segments {
			delete(gone, admin.Text(page.Segments[i].Object))
		}
		from.page = page.Next
	}
	return slices.DeleteFunc(lost, func(l admin.LostSegment) bool { return gone[l.Object] }), nil
}

// usedPage returns the page of a cursor. Unless the cursor is named, the segments have no keys, and all their blocks count as live.
func (o *Operator) usedPage(ctx context.Context, shard uint32, at checkCursor) (cold.UsedPage, error) {
	if at.named {
		v, err := o.Shards.Caller.Do(ctx, shard, call.Read, cold.UsedCommand(at.page)...)
		if err != nil {
			return cold.UsedPage{}, err
		}
		return cold.ParseUsed(v)
	}
	page, err := o.segmentPage(ctx, shard, at.page)
	used := cold.UsedPage{Next: page.Next}
	for _, s := range page.Segments {
		if len(s.Rows) > 0 { // otherwise it is an upload that is under way
			used.Segments = append(used.Segments, cold.UsedSegment{Segment: s, Live: slices.Repeat([]bool{true}, len(s.Rows))})
		}
	}
	return used, err
}

func (o *Operator) segmentPage(ctx context.Context, shard uint32, cursor []byte) (cold.SegmentPage, error) {
	v, err := o.Shards.Caller.Do(ctx, shard, call.Read, cold.SegmentsCommand(cursor)...)
	if err != nil {
		return cold.SegmentPage{}, err
	}
	return cold.ParseSegments(v)
}

// eachSegment calls f with the segments and open uploads of a shard.
func (o *Operator) eachSegment(ctx context.Context, shard uint32, f func(*cold.Segment)) error {
	for cursor := []byte(nil); ; {
		page, err := o.segmentPage(ctx, shard, cursor)
		if err != nil {
			return err
		}
		for i := range page.Segments {
			f(&page.Segments[i])
		}
		if cursor = page.Next; len(cursor) == 0 {
			return nil
		}
	}
}

// MILLRACE TIER OBJECTS: compares the list of the bucket with the manifests and the garbage lists.
func (o *Operator) objects(ctx context.Context, _ []string) resp.Value {
	return o.exclusively(ctx, func(ctx context.Context) (any, error) { return o.compareObjects(ctx) })
}

// compareObjects follows the life of an object, so that clients may work meanwhile: its name is in a manifest before it
// is written, then on the garbage list, and it is deleted before that list forgets it. So an object is unknown only if it
// is in the bucket before and after both were read. The lists pass by in pages, and leave two hashes of each object in memory.
func (o *Operator) compareObjects(ctx context.Context) (admin.TierObjects, error) {
	r := admin.TierObjects{Unknown: []admin.Text{}, Others: map[string]int64{}, Borrowed: map[string]int64{}}
	var before nameSet
	if err := o.Tier.Bucket.Walk(ctx, func(name string, _ tier.Object) { before.add(name) }); err != nil {
		return r, err
	}
	known, err := o.knownObjects(ctx)
	if err != nil {
		return r, err
	}
	slices.Sort(before)
	slices.Sort(known)
	m := o.Members.Table().Map()
	err = o.Tier.Bucket.Walk(ctx, func(name string, object tier.Object) {
		r.Objects, r.ObjectBytes = r.Objects+1, r.ObjectBytes+object.Bytes
		cluster, _, _ := strings.Cut(name, "/")
		switch isKnown := known.has(strings.TrimSuffix(name, objstore.PartSuffix)); { // an upload into a directory writes such a file first
		case !m.OwnsObjectsOf(cluster):
			if r.Others[cluster]++; isKnown {
				r.Borrowed[cluster]++
			}
		case !isKnown && before.has(name):
			if r.UnknownCount, r.UnknownBytes = r.UnknownCount+1, r.UnknownBytes+object.Bytes; len(r.Unknown) < admin.MaxNamedObjects {
				r.Unknown = append(r.Unknown, admin.Text(name))
			}
		}
	})
	slices.Sort(r.Unknown)
	return r, err
}

// nameSet holds names as hashes of 8 bytes: 128 KiB for a TiB of full segments. A collision could only falsify a report.
type nameSet []uint64

var nameSeed = maphash.MakeSeed()

func (s *nameSet) add(name string) { *s = append(*s, maphash.String(nameSeed, name)) }

// has needs a sorted set.
func (s *nameSet) has(name string) bool {
	_, found := slices.BinarySearch(*s, maphash.String(nameSeed, name))
	return found
}

// knownObjects returns the names in the manifests and on the garbage lists of all shards.
func (o *Operator) knownObjects(ctx context.Context) (known nameSet, err error) {
	shards := o.Members.Table().Shards()
	for _, s := range shards {
		if err := o.eachSegment(ctx, s.ID, func(s *cold.Segment) { known.add(s.Object) }); err != nil {
			return nil, err
		}
		if err := o.eachGarbage(ctx, s.ID, func(g *cold.Garbage) bool { known.add(g.Object); return true }); err != nil {
			return nil, err
		}
	}
	if len(o.Members.Table().Shards()) != len(shards) {
		return nil, errors.New("a shard was split during the check")
	}
	return known, nil
}
