package tiering

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"millrace/admin"
	"millrace/internal/base/level"
	"millrace/internal/format/cold"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/node/internal/gather"
	"millrace/node/internal/members"
	"millrace/node/internal/subcommand"
	"millrace/resp"
	"millrace/router"
)

// errNotDropped is wrapped by each refusal of TIER DROP that a repetition would not change.
var errNotDropped = errors.New("nothing was dropped")

// MILLRACE TIER DROP key object id [FORCE]: deletes the entries of those blocks of a segment that the bucket cannot give
// now, and answers their number. id is one within the segment.
func (o *Operator) drop(ctx context.Context, argv []string) resp.Value {
	has, refusal := subcommand.Switches(argv[3:], "force")
	if refusal != nil {
		return *refusal
	}
	ms, seq, _ := strings.Cut(argv[2], "-")
	_, errMS := strconv.ParseUint(ms, 10, 64)
	_, errSeq := strconv.ParseUint(seq, 10, 64)
	if errMS != nil || errSeq != nil {
		return subcommand.Unexpected(argv[2])
	}
	return o.exclusively(ctx, func(ctx context.Context) (any, error) {
		return o.dropSegment(ctx, []byte(argv[0]), argv[1], argv[2], has["force"])
	})
}

func (o *Operator) dropSegment(ctx context.Context, key []byte, object, id string, force bool) (int64, error) {
	table := o.Members.Table()
	shard := table.Shard(kv.Slot(key))
	switch {
	case shard == nil:
		return 0, members.ErrNoCluster
	case table.Map().Level < level.LostSegments:
		return 0, fmt.Errorf("%w: that needs feature level %d; see millrace cluster upgrade", errNotDropped, level.LostSegments)
	}
	v, err := o.Shards.Caller.Do(ctx, shard.ID, call.Read, cold.UsedCommand(cold.UsedCursor(key, id))...)
	if err != nil {
		return 0, err
	}
	page, err := cold.ParseUsed(v)
	if err != nil {
		return 0, err
	}
	if len(page.Segments) == 0 || string(page.Segments[0].Key) != string(key) || page.Segments[0].Object != object {
		return 0, fmt.Errorf("%w: %.200q has no entries in %.200q at %.50s", errNotDropped, key, object, id)
	}
	lost, err := o.confirmLost(ctx, page.Segments[0].LiveRefs(), force)
	if err != nil {
		return 0, err
	}
	if v, err = o.Shards.Caller.Do(ctx, shard.ID, call.Write, cold.DropCommand(key, lost)...); err != nil {
		return 0, err
	}
	o.Log.Info("the entries of a lost segment were dropped", "user", router.UserOf(ctx), "key", admin.Text(key), "object", object, "entries", v.Int)
	// A node that misses this names the segment as a problem until its next review of the losses.
	gather.All(ctx, o.Gatherer, []string{"dropped", object}, func(map[string]bool, []string) any { return nil })
	return v.Int, nil
}

// confirmLost returns the blocks that two reads in a row cannot get. The second read keeps one
// garbled answer of the bucket from costing entries.
func (o *Operator) confirmLost(ctx context.Context, refs []cold.Ref, force bool) ([]cold.Ref, error) {
	for range 2 {
		failures, err := lostBlocks(ctx, o.Tier.Bucket, refs)
		if err != nil {
			return nil, err
		}
		if len(failures) == 0 {
			return nil, fmt.Errorf("%w: the segment can be read", errNotDropped)
		}
		refs = nil
		for _, l := range failures {
			if maybeSound(l) && !force {
				return nil, fmt.Errorf("%w: the segment may be sound (%v); FORCE gives it up", errNotDropped, admin.Text(l.Cause.Error()))
			}
			refs = append(refs, l.Ref)
		}
	}
	return refs, nil
}

// droppedPart makes this node stop reporting an object as lost.
func (o *Operator) droppedPart(_ context.Context, argv []string) resp.Value {
	if o.Tier != nil {
		o.endLoss(argv[0])
	}
	return subcommand.Reply(true, nil)
}
