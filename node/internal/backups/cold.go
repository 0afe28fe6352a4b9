package backups

import (
	"context"
	"time"

	"millrace/internal/base/limit"
	"millrace/internal/base/wire"
	"millrace/internal/format/cold"
	"millrace/node/internal/tiering"
	"millrace/resp"
)

const (
	// maxColdReads bounds the reads of BACKUP COLD on a node, and so their memory. A further one waits for its turn.
	maxColdReads = 8
	// coldReadTimeout bounds that wait and the read. After it, the tool turns to another node.
	coldReadTimeout = 10 * time.Second
)

var errBadRun = resp.Err("ERR the blocks must follow each other in one segment, and fit into a reply")

// backupCold runs MILLRACE BACKUP COLD. The nodes read the segments for a backup, so that the tool needs neither
// the credentials nor the identity of their bucket. These reads bypass the cache, which they would only flush.
type backupCold struct {
	tier    *tiering.Storage // nil without a bucket
	reading chan struct{}    // has an element for each read under way
}

// MILLRACE BACKUP COLD blocks: 1 if this node encrypts its segments and otherwise 0, and then each block, verified and
// decrypted, or null if the bucket has lost it. blocks has a cold.Ref for each.
func (c backupCold) read(ctx context.Context, argv []string) resp.Value {
	run, ok := parseRun([]byte(argv[0]))
	switch {
	case !ok:
		return errBadRun
	case c.tier == nil:
		return resp.Err("TRYAGAIN this node runs without --tier")
	case !c.tier.Keeper.HasReached(): // a wrong bucket would seem to have lost the blocks
		return resp.Err("TRYAGAIN this node has not found the marker in its bucket")
	}
	ctx, cancel := context.WithTimeout(ctx, coldReadTimeout)
	defer cancel()
	select {
	case c.reading <- struct{}{}:
		defer func() { <-c.reading }()
	case <-ctx.Done():
		return resp.Err("TRYAGAIN other reads for backups are waiting for the bucket")
	}
	blocks, err := c.tier.Bucket.GetRun(ctx, run)
	if err != nil {
		return resp.Err("TRYAGAIN the segment was not read: " + err.Error())
	}
	reply := []resp.Value{resp.Bool(c.tier.Bucket.Encrypted())}
	for _, stored := range blocks {
		if stored == nil {
			reply = append(reply, resp.Null())
		} else {
			reply = append(reply, resp.Bulk(stored))
		}
	}
	return resp.Array(reply...)
}

// parseRun reads references to blocks. ok says that they follow each other in one segment, and are no larger than a call.
func parseRun(b []byte) (run []cold.Ref, ok bool) {
	r, size := wire.Reader{Rest: b}, int64(0)
	for len(r.Rest) > 0 && !r.Bad && len(run) < cold.SegmentBlocks {
		ref := cold.ReadRef(&r)
		run = append(run, ref)
		r.Require(ref.Object == run[0].Object && int64(ref.Offset) == int64(run[0].Offset)+size)
		size += int64(ref.Size)
	}
	return run, r.Done() && len(run) > 0 && size <= limit.CallBytes
}
