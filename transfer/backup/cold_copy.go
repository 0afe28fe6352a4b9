package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/internal/format/cold"
	"millrace/shard"
	"millrace/transfer/backup/internal/paged"
)

// coldFileBytes bounds the blocks in a file, unless it has only one.
const coldFileBytes = 2 << 20

var errPlainRepository = errors.New("the bucket of the cluster is encrypted, and this repository is not: " +
	"make one with backup init --recipient, or add --without-cold")

// The objects of a moment are those in the views of its backup, and those that the records after the views commit. The
// hold of the repository keeps both kinds in the bucket until they are copied, whatever the cluster trims or rewrites.

// commitsIn returns the segments that a piece of records tries to commit.
func commitsIn(records []byte) (commits []cold.Segment, err error) {
	if !bytes.Contains(records, []byte(cold.CommitName)) {
		return nil, nil
	}
	err = shard.EachCommand(records, func(argv [][]byte) {
		if s, ok := cold.Committed(argv); ok {
			commits = append(commits, s)
		}
	})
	return commits, err
}

// coldCopier copies objects from the nodes into the repository, several files at once. One goroutine calls its methods.
type coldCopier struct {
	run     *run
	have    coldFiles   // need no copy, unless they are damaged
	checked checkPeriod // selects those of have that are read
	// patience is how long a read is repeated. It is short if the bucket has failed before.
	patience time.Duration
	progress func(bytes int64) // hears of each read
	needed   []objectRange
	lacks    error  // the first reason why the repository lacks a needed block
	gone     string // see Cold.Gone

	mu       sync.Mutex          // guards the rest during a call of copy
	lost     map[string][]uint32 // by object, the offsets of the blocks that the bucket has lost
	unread   error               // why a read has failed; no further one is tried
	newBytes int64
}

func (b *run) newColdCopier(have coldFiles, bucketHasFailed bool) *coldCopier {
	c := &coldCopier{run: b, have: have, patience: b.coldPatience, progress: func(int64) {}, lost: make(map[string][]uint32)}
	if bucketHasFailed {
		c.patience = min(c.patience, holdPatience)
	}
	return c
}

// copyCold copies the objects of a backup, and lists them in its manifest. A bucket that is away or has lost objects does not
// fail the backup, because local data needs one most in such an hour. The manifest then says what it lacks.
func (b *run) copyCold(ctx context.Context) error {
	if !b.copiesCold {
		return nil
	}
	warm, _, err := b.listByClass(ctx, coldDir)
	if err != nil {
		return err
	}
	c, stateBytes := b.newColdCopier(coldFilesOf(warm), b.holdErr != nil), b.m.Bytes
	c.progress = b.countRead
	c.checked = b.periodSince(b.lastWithCold(), warm)
	for _, v := range b.views {
		if err := c.copyView(ctx, v); err != nil {
			return err
		}
	}
	if err := c.copyCommits(ctx, b.m.commits); err != nil {
		return err
	}
	b.m.Bytes = stateBytes // without what was read since
	b.m.NewBytes += c.newBytes
	b.m.Cold, err = c.list(ctx)
	return err
}

// list writes the lists of all that c has copied, or has failed to copy.
func (c *coldCopier) list(ctx context.Context) (*Cold, error) {
	listed, err := c.run.putCold(ctx, c.run.m.ID, c.needed, cmp.Or(c.unread, c.lacks))
	if err == nil {
		listed.Gone = c.gone
	}
	return listed, err
}

// copyView copies the objects of a view.
func (c *coldCopier) copyView(ctx context.Context, v view) error {
	source, nowMS := liveShard{c.run, v}, c.run.m.Time.UnixMilli()
	state := paged.Unchanged(paged.NewCache(func(r paged.Request) ([]*paged.Page, error) { return source.fetch(ctx, r) }, cacheBytes))
	err := c.copy(ctx, func(add func(*cold.Segment)) error {
		return eachSegment(state, v.first, v.last, nowMS, func(s *cold.Segment) {
			add(s)
			c.needed = append(c.needed, wholeObject(s))
		})
	})
	if err != nil || len(c.lost) == 0 {
		return err
	}
	// A lost block without live entries does no harm, as after a tier drop. Only a walk over all keys tells which have some.
	c.needed = slices.DeleteFunc(c.needed, func(e objectRange) bool { return c.lost[e.Object] != nil })
	return eachUsedSegment(state, v.first, v.last, nowMS, func(s *cold.UsedSegment) error {
		if c.lost[s.Object] == nil {
			return nil
		}
		for _, ref := range s.LiveRefs() {
			c.needed = append(c.needed, rangeOf(ref))
			if slices.Contains(c.lost[s.Object], ref.Offset) {
				c.noteLack(s.Object)
			}
		}
		return nil
	})
}

// copyCommits copies the objects of the commits in some records.
func (c *coldCopier) copyCommits(ctx context.Context, commits []cold.Segment) error {
	err := c.copy(ctx, func(add func(*cold.Segment)) error {
		for i := range commits {
			add(&commits[i])
		}
		return nil
	})
	for _, s := range commits {
		// Despite the hold, the leader deletes an object whose commit was refused, for example because its stream is gone.
		mayBeRefused := len(c.lost[s.Object]) >= len(s.Rows) && c.run.held.Load()
		if mayBeRefused {
			c.gone = cmp.Or(c.gone, s.Object)
			continue
		}
		c.needed = append(c.needed, wholeObject(&s))
		if c.lost[s.Object] != nil {
			c.noteLack(s.Object)
		}
	}
	return err
}

func (c *coldCopier) noteLack(object string) {
	if c.lacks == nil {
		c.lacks = fmt.Errorf("the bucket has lost %s or a part of it: see millrace tier verify --deep", object)
	}
}

// copy copies the segments that list passes to add, at the rate of the backup. It sets c.lost anew. It returns an error only if list or the repository fails.
func (c *coldCopier) copy(ctx context.Context, list func(add func(*cold.Segment)) error) error {
	clear(c.lost)
	copying, untilFailure := errgroup.WithContext(ctx)
	copying.SetLimit(transfers)
	err := list(func(s *cold.Segment) {
		for _, f := range c.have[s.Object] {
			if c.checked.includes(f.File) && untilFailure.Err() == nil {
				blocks := f.blocksIn(s.Refs())
				copying.Go(func() error { return c.mendFile(untilFailure, f, blocks) })
			}
		}
		for refs := c.have.without(s.Refs()); len(refs) > 0 && c.isReading(untilFailure); {
			began := time.Now()
			blocks, size := firstRun(refs)
			refs = refs[len(blocks):]
			copying.Go(func() error { return c.copyRun(untilFailure, blocks) })
			c.progress(size)
			c.run.keepRate(untilFailure, size, began)
		}
	})
	err = cmp.Or(copying.Wait(), err, ctx.Err())
	for object := range c.lost {
		// A restore would read the damaged file, even for a block without live entries.
		if slices.ContainsFunc(c.have[object], func(f coldFile) bool { return c.run.damage.has(f.Piece) }) {
			c.noteLack(object)
		}
	}
	return err
}

// mendFile copies the blocks of f again if f is damaged. The new file hides f from all backups, and a prune deletes f.
func (c *coldCopier) mendFile(ctx context.Context, f coldFile, blocks []cold.Ref) error {
	if sound, err := c.run.isSound(ctx, f.Piece); sound || err != nil {
		return err
	}
	if len(blocks) == 0 || !c.isReading(ctx) {
		return nil
	}
	defer c.run.keepRate(ctx, transfers*f.Bytes, time.Now()) // so many files may be mended at once
	return c.copyRun(ctx, blocks)
}

// isReading reports whether further reads are worth a try.
func (c *coldCopier) isReading(ctx context.Context) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.unread == nil && ctx.Err() == nil
}

// firstRun returns the first blocks that follow each other and fit into a file, and their size.
func firstRun(refs []cold.Ref) (blocks []cold.Ref, size int64) {
	n := 0
	for ; n < len(refs); n++ {
		follows := int64(refs[n].Offset) == int64(refs[0].Offset)+size
		fits := n == 0 || size+int64(refs[n].Size) <= coldFileBytes
		if !follows || !fits {
			break
		}
		size += int64(refs[n].Size)
	}
	return refs[:n], size
}

// copyRun writes blocks that follow each other as one file, or as several if some are lost.
func (c *coldCopier) copyRun(ctx context.Context, refs []cold.Ref) error {
	reading, cancel := context.WithTimeout(ctx, c.patience)
	defer cancel()
	stored, encrypted, err := c.run.cluster.coldBlocks(reading, refs)
	if encrypted && c.run.recipients == nil {
		stored, err = nil, errPlainRepository
	}
	c.noteRead(refs, stored, err)
	for len(stored) > 0 {
		n := slices.IndexFunc(stored, func(block []byte) bool { return block == nil })
		if n < 0 {
			n = len(stored)
		}
		if n > 0 {
			if err := c.run.putColdFile(ctx, c.run.m.ID, refs[0], slices.Concat(stored[:n]...), encrypted); err != nil {
				return err
			}
		}
		refs, stored = refs[max(n, 1):], stored[max(n, 1):]
	}
	return nil
}

// noteRead takes the result of client.coldBlocks.
func (c *coldCopier) noteRead(refs []cold.Ref, stored [][]byte, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil && !errors.Is(err, errPlainRepository) {
		err = fmt.Errorf("no node has read %s from the bucket: %w", refs[0].Object, err)
	}
	c.unread = cmp.Or(c.unread, err)
	for i, block := range stored {
		c.newBytes += int64(len(block))
		if block == nil {
			c.lost[refs[i].Object] = append(c.lost[refs[i].Object], refs[i].Offset)
		}
	}
}

// coldBlocks returns blocks that follow each other in an object, with nil for those that the bucket has lost.
// encrypted says that the node encrypts its segments.
func (c *client) coldBlocks(ctx context.Context, refs []cold.Ref) (stored [][]byte, encrypted bool, err error) {
	var request []byte
	for _, ref := range refs {
		request = ref.Append(request)
	}
	reply, err := c.askWith(ctx, c.idle, patience, "COLD", string(request))
	if err != nil {
		return nil, false, err
	}
	if len(reply) != 1+len(refs) {
		return nil, false, errors.New("a node has answered with other blocks")
	}
	stored = make([][]byte, len(refs))
	for i, block := range reply[1:] {
		if block.IsNull() {
			continue
		}
		if err := refs[i].Verify(block.Str); err != nil {
			return nil, false, fmt.Errorf("a block has changed on its way from the node: %w", err)
		}
		stored[i] = block.Str
	}
	return stored, reply[0].Int == 1, nil
}
