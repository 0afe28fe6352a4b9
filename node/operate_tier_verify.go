package node

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/call"
	"millrace/internal/format/cold"
	"millrace/internal/service/objstore"
	"millrace/internal/service/tier"
	"millrace/resp"
)

// `millrace tier verify` sends TIER CHECK for all shards, in steps, and then TIER OBJECTS. Neither changes anything.

const (
	// checkStep is the time after which TIER CHECK begins no further segment.
	checkStep = 2 * time.Second
	// checkTimeout limits one TIER CHECK or TIER OBJECTS, with its wait for another one. It then answers TRYAGAIN.
	checkTimeout = 5 * time.Minute
	// checkReads is the number of blocks that a deep check reads at once.
	checkReads = 4
)

// exclusively runs check while no other one runs on this node, and only if the bucket is the right one. Otherwise
// all segments would seem lost.
func (o *tierOperator) exclusively(ctx context.Context, check func(context.Context) (any, error)) resp.Value {
	if err := o.lacksBucket(); err != nil {
		return operated(nil, err)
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
	if err := o.tier.keeper.Check(quick); err != nil {
		return bucketFailed(err)
	}
	result, err := check(ctx)
	if err != nil {
		return resp.Err(fmt.Sprintf("TRYAGAIN %v", admin.Text(err.Error())))
	}
	return operated(result, nil)
}

// checkCursor is a place in the manifests of a shard. Its text is "0" at the start and the end, and otherwise "PAGE:OBJECT".
type checkCursor struct {
	page  []byte // the cursor of _TIERSEGMENTS, in hex in the text
	after string // the last object of that page that is done, or ""
}

func (c checkCursor) String() string {
	if len(c.page) == 0 && c.after == "" {
		return "0"
	}
	return hex.EncodeToString(c.page) + ":" + c.after
}

func parseCheckCursor(s string) (c checkCursor, ok bool) {
	if s == "0" {
		return c, true
	}
	page, after, found := strings.Cut(s, ":")
	decoded, err := hex.DecodeString(page)
	return checkCursor{decoded, after}, found && err == nil
}

// MILLRACE TIER CHECK shard cursor [DEEP]: reads the next segments of a shard from the bucket, past the caches.
func (o *tierOperator) check(ctx context.Context, argv []string) resp.Value {
	s, err := o.members.shardNamed(argv[0])
	if err != nil {
		return operated(nil, err)
	}
	from, okCursor := parseCheckCursor(argv[1])
	has, ok := switches(argv[2:], "deep")
	if !ok || !okCursor {
		return errSyntax
	}
	return o.exclusively(ctx, func(ctx context.Context) (any, error) { return o.checkPage(ctx, s.ID, from, has["deep"]) })
}

// checkPage checks segments up to the end of one page. If the last segment of the step before has left the page, the
// page begins again.
func (o *tierOperator) checkPage(ctx context.Context, shard uint32, from checkCursor, deep bool) (admin.TierStep, error) {
	page, err := o.segmentPage(ctx, shard, from.page)
	if err != nil {
		return admin.TierStep{}, err
	}
	step, began := admin.TierStep{Lost: []admin.LostSegment{}, Next: checkCursor{page: page.Next}.String()}, time.Now()
	todo := page.Segments[1+slices.IndexFunc(page.Segments, func(s cold.Segment) bool { return s.Object == from.after }):]
	for _, s := range todo {
		if len(s.Rows) == 0 { // an upload that is under way
			continue
		}
		lost, bytes, err := checkSegment(ctx, o.tier.bucket, &s, deep)
		if err != nil {
			return step, err
		}
		if step.Segments, step.ReadBytes = step.Segments+1, step.ReadBytes+bytes; lost != nil {
			lost.Shard = shard
			step.Lost = append(step.Lost, *lost)
		}
		if time.Since(began) > checkStep {
			step.Next = checkCursor{from.page, s.Object}.String()
			break
		}
	}
	step.Lost, err = o.stillUsed(ctx, shard, from.page, step.Lost)
	return step, err
}

// checkSegment reads the last block of a segment, or all if deep is set. lost is nil if they are sound.
func checkSegment(ctx context.Context, b *tier.Bucket, s *cold.Segment, deep bool) (lost *admin.LostSegment, bytes int64, err error) {
	refs := s.Refs()
	if !deep {
		refs = refs[len(refs)-1:]
	}
	failures := make([]*cold.Lost, len(refs))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(checkReads)
	for i, ref := range refs {
		bytes += int64(ref.Size)
		g.Go(func() error {
			_, err := b.Get(ctx, ref)
			if errors.As(err, &failures[i]) {
				return nil
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, 0, fmt.Errorf("read %s: %w", s.Object, err)
	}
	if failures = slices.DeleteFunc(failures, func(l *cold.Lost) bool { return l == nil }); len(failures) == 0 {
		return nil, bytes, nil
	}
	first, last := failures[0].Ref.First, failures[len(failures)-1].Ref.Last
	if !deep {
		first = s.Rows[0].First
	}
	return &admin.LostSegment{Object: admin.Text(s.Object), FirstID: first.String(), LastID: last.String(), Cause: admin.Text(failures[0].Cause.Error())}, bytes, nil
}

// stillUsed returns the lost segments that the manifests still have from a cursor on. The others were trimmed, and
// deleted in order, during the check.
func (o *tierOperator) stillUsed(ctx context.Context, shard uint32, cursor []byte, lost []admin.LostSegment) ([]admin.LostSegment, error) {
	if len(lost) == 0 {
		return lost, nil
	}
	gone := make(map[admin.Text]bool)
	for _, l := range lost {
		gone[l.Object] = true
	}
	err := o.eachSegment(ctx, shard, cursor, func(s *cold.Segment) bool {
		delete(gone, admin.Text(s.Object))
		return len(gone) > 0
	})
	return slices.DeleteFunc(lost, func(l admin.LostSegment) bool { return gone[l.Object] }), err
}

func (o *tierOperator) segmentPage(ctx context.Context, shard uint32, cursor []byte) (cold.SegmentPage, error) {
	v, err := o.shards.caller.do(ctx, shard, call.Read, cold.SegmentsCommand(cursor)...)
	if err != nil {
		return cold.SegmentPage{}, err
	}
	return cold.ParseSegments(v)
}

// eachSegment calls f with the segments and open uploads of a shard from a cursor on, until it returns false.
func (o *tierOperator) eachSegment(ctx context.Context, shard uint32, cursor []byte, f func(*cold.Segment) bool) error {
	for {
		page, err := o.segmentPage(ctx, shard, cursor)
		if err != nil {
			return err
		}
		for i := range page.Segments {
			if !f(&page.Segments[i]) {
				return nil
			}
		}
		if cursor = page.Next; len(cursor) == 0 {
			return nil
		}
	}
}

// MILLRACE TIER OBJECTS: compares the list of the bucket with the manifests and the garbage lists.
func (o *tierOperator) objects(ctx context.Context, _ []string) resp.Value {
	return o.exclusively(ctx, func(ctx context.Context) (any, error) { return o.compareObjects(ctx) })
}

// compareObjects follows the life of an object, so that clients may work meanwhile: its name is in a manifest before it
// is written, then on the garbage list, and it is deleted before that list forgets it. So an object is unknown only if it
// is in the bucket before and after both were read. The memory is that of the list, about 3 MiB for each TiB.
func (o *tierOperator) compareObjects(ctx context.Context) (admin.TierObjects, error) {
	r := admin.TierObjects{Unknown: []admin.Text{}, Others: map[string]int64{}, Borrowed: map[string]int64{}}
	before, err := o.tier.bucket.List(ctx)
	if err != nil {
		return r, err
	}
	known, err := o.knownObjects(ctx)
	if err != nil {
		return r, err
	}
	after, err := o.tier.bucket.List(ctx)
	if err != nil {
		return r, err
	}
	m := o.members.maps.Table().Map()
	for _, name := range slices.Sorted(maps.Keys(after)) {
		r.Objects, r.ObjectBytes = r.Objects+1, r.ObjectBytes+after[name].Bytes
		cluster, _, _ := strings.Cut(name, "/")
		_, old := before[name]
		switch isKnown := known[strings.TrimSuffix(name, objstore.PartSuffix)]; { // an upload into a directory writes such a file first
		case !m.OwnsObjectsOf(cluster):
			if r.Others[cluster]++; isKnown {
				r.Borrowed[cluster]++
			}
		case old && !isKnown:
			if r.UnknownCount, r.UnknownBytes = r.UnknownCount+1, r.UnknownBytes+after[name].Bytes; len(r.Unknown) < admin.MaxNamedObjects {
				r.Unknown = append(r.Unknown, admin.Text(name))
			}
		}
	}
	return r, nil
}

// knownObjects returns the names in the manifests and on the garbage lists of all shards.
func (o *tierOperator) knownObjects(ctx context.Context) (map[string]bool, error) {
	known, shards := make(map[string]bool), o.members.maps.Table().Shards()
	for _, s := range shards {
		if err := o.eachSegment(ctx, s.ID, nil, func(s *cold.Segment) bool { known[s.Object] = true; return true }); err != nil {
			return nil, err
		}
		if err := o.eachGarbage(ctx, s.ID, func(g *cold.Garbage) bool { known[g.Object] = true; return true }); err != nil {
			return nil, err
		}
	}
	if len(o.members.maps.Table().Shards()) != len(shards) {
		return nil, errors.New("a shard was split during the check")
	}
	return known, nil
}
