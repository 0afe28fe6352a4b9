package backups

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"

	"millrace/internal/format/cold"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/node/internal/members"
	"millrace/node/internal/shardclient"
	"millrace/node/internal/tiering"
	"millrace/node/tier"
	"millrace/resp"
)

// putHoldTimeout bounds the write of a hold. After it, the tool turns to another node.
const putHoldTimeout = 5 * time.Second

// repositoryHold matches the names that BACKUP HOLD takes, so that it cannot replace the hold of a restored cluster.
var repositoryHold = regexp.MustCompile(`^backup-[a-z0-9]{1,32}$`)

// backupHolds runs MILLRACE BACKUP HOLD. The nodes write the hold of a repository, so that the tool needs no access to their bucket.
type backupHolds struct {
	tier   *tiering.Storage // nil without a bucket
	shards *shardclient.Client
}

// MILLRACE BACKUP HOLD name from repository: an array with the name, once the hold is written. A node without a bucket
// answers an empty array as long as nothing is cold.
func (h backupHolds) put(ctx context.Context, argv []string) resp.Value {
	fromMS, err := strconv.ParseUint(argv[1], 10, 63)
	switch {
	case err != nil:
		return command.ErrNotInteger
	case !repositoryHold.MatchString(argv[0]):
		return resp.Err("ERR the name of a repository's hold is backup- and up to 32 small letters or digits")
	case len(argv[2]) > 2*maxAddressBytes:
		return resp.Err(fmt.Sprintf("ERR the name of a repository has at most %d bytes", 2*maxAddressBytes))
	}
	ctx, cancel := context.WithTimeout(ctx, putHoldTimeout)
	defer cancel()
	if h.tier == nil {
		err = h.checkNothingCold(ctx)
	} else if err = h.tier.Keeper.Check(ctx); err == nil {
		err = h.write(ctx, tier.Hold{Name: argv[0], Note: "the backups in " + argv[2], FromMS: fromMS})
	}
	switch {
	case err != nil:
		return resp.Err("TRYAGAIN the hold was not written: " + err.Error())
	case h.tier == nil:
		return resp.Array()
	}
	return resp.Array(resp.Bulk([]byte(argv[0])))
}

// write writes a hold. Without the claim on the bucket, it overwrites none: this may be a copy of the cluster whose backups need it.
func (h backupHolds) write(ctx context.Context, hold tier.Hold) error {
	unclaimed := h.tier.Claimant.Check(ctx)
	if unclaimed == nil {
		return h.tier.Bucket.PutHold(ctx, hold)
	}
	holds, err := h.tier.Bucket.Holds(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(holds, func(old tier.Hold) bool { return old.Name == hold.Name })
	switch {
	case i < 0:
		return h.tier.Bucket.PutHold(ctx, hold)
	case holds[i].FromMS > hold.FromMS:
		return unclaimed
	}
	return nil // the old hold covers the period
}

// checkNothingCold returns nil if no shard has a segment, so that a cluster which has given its bucket up can still be backed up.
func (h backupHolds) checkNothingCold(ctx context.Context) error {
	shards := h.shards.Members.Table().Shards()
	if len(shards) == 0 {
		return members.ErrNoCluster
	}
	for _, s := range shards {
		for cursor, more := []byte(nil), true; more; more = len(cursor) > 0 {
			v, err := h.shards.Caller.Do(ctx, s.ID, call.Read, cold.SegmentsCommand(cursor)...)
			if err != nil {
				return err
			}
			page, err := cold.ParseSegments(v)
			if err != nil {
				return err
			}
			if cursor = page.Next; len(page.Segments) > 0 {
				return errors.New("the cluster has cold entries, and this node runs without --tier")
			}
		}
	}
	return nil
}
