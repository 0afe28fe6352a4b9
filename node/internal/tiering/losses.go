package tiering

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"millrace/admin"
	"millrace/internal/base/durable"
	"millrace/internal/base/level"
	"millrace/internal/base/tick"
	"millrace/internal/format/cold"
	"millrace/node/internal/members"
)

// A segment that a read or a check finds lost is the problem tier-lost of that node, until the block can be read again or
// no stream has entries in it. The node looks for both by itself, because no client may ever ask for the block again.
// For the same reason it keeps the losses in a file, so that they outlast a restart.

// lossFile holds the JSON of a list of savedLoss. A node that has never had a loss has no such file.
const lossFile = "lost.json"

type savedLoss struct {
	Block cold.Ref `json:"block"`
	Cause string   `json:"cause"`
}

// lossInterval is the time between two reviews of the losses. A review that finds no change reads one page and one block.
const lossInterval = 5 * time.Second

// loss is a block that the bucket could not give.
type loss struct {
	*cold.Lost
	shard uint32      // where its segment was seen last; 0 if that is not known
	page  checkCursor // the page of that shard
}

// lossSet has one loss for each of up to admin.MaxNamedObjects objects; it ignores further ones. The zero value is empty.
type lossSet struct {
	mu       sync.Mutex
	byObject map[string]loss // guarded by mu
}

// add notes l. Of two blocks of an object it keeps the later one, because a trim takes that one last.
func (s *lossSet) add(l loss) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old, known := s.byObject[l.Ref.Object]
	if !known && len(s.byObject) >= admin.MaxNamedObjects {
		return
	}
	if known && old.Ref.Offset > l.Ref.Offset {
		l.Lost = old.Lost
	}
	if l.shard == 0 {
		l.shard, l.page = old.shard, old.page
	}
	if s.byObject == nil {
		s.byObject = make(map[string]loss)
	}
	s.byObject[l.Ref.Object] = l
}

func (s *lossSet) get(object string) (l loss, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l, ok = s.byObject[object]
	return l, ok
}

func (s *lossSet) remove(object string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byObject, object)
}

// all returns the losses in the order of their objects.
func (s *lossSet) all() (all []loss) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, object := range slices.Sorted(maps.Keys(s.byObject)) {
		all = append(all, s.byObject[object])
	}
	return all
}

// currentLosses returns the losses, including those that reads have found since the last call. It reads only memory.
func (o *Operator) currentLosses() []loss {
	for _, l := range o.Tier.Reader.Lost() {
		o.losses.add(loss{Lost: l})
	}
	return o.losses.all()
}

// endLoss stops reporting an object, until a read or a check fails on it again.
func (o *Operator) endLoss(object string) {
	o.Tier.Reader.ForgetLoss(object)
	o.losses.remove(object)
}

// noteCheck records the outcome of reading some blocks of the segment on a page.
func (o *Operator) noteCheck(shard uint32, page checkCursor, read []cold.Ref, failures []*cold.Lost) {
	if len(failures) > 0 {
		o.losses.add(loss{failures[len(failures)-1], shard, page})
	} else if l, ok := o.losses.get(read[0].Object); ok && slices.Contains(read, l.Ref) {
		o.endLoss(l.Ref.Object)
	}
}

func (o *Operator) lossPath() string { return filepath.Join(o.Tier.env.DataDir, lossFile) }

// loadLosses notes the losses of the last run. The reviews end those that are over.
func (o *Operator) loadLosses() {
	var saved []savedLoss
	if b, err := os.ReadFile(o.lossPath()); err == nil {
		_ = json.Unmarshal(b, &saved) // a damaged file must not stop the node; a read or a check finds the losses again
	}
	for _, l := range saved {
		o.losses.add(loss{Lost: &cold.Lost{Ref: l.Block, Cause: errors.New(l.Cause)}})
	}
	o.savedLosses = o.encodeLosses()
}

func (o *Operator) encodeLosses() []byte {
	var saved []savedLoss
	for _, l := range o.currentLosses() {
		saved = append(saved, savedLoss{l.Ref, l.Cause.Error()})
	}
	b, _ := json.Marshal(saved) // cannot fail for these types
	return b
}

// saveLosses writes the losses if they have changed. After a failure, the next call tries again.
func (o *Operator) saveLosses() {
	b := o.encodeLosses()
	if bytes.Equal(b, o.savedLosses) {
		return
	}
	if err := durable.WriteFile(o.lossPath(), b); err != nil {
		o.Log.Debug("the lost segments were not saved", "error", err)
		return
	}
	o.savedLosses = b
}

// WatchLosses saves and reviews the losses until ctx ends.
func (o *Operator) WatchLosses(ctx context.Context) error {
	defer o.saveLosses()
	for tick.Sleep(ctx, lossInterval) {
		o.saveLosses()
		if err := o.ReviewLosses(ctx); err != nil {
			o.Log.Debug("the lost segments were not reviewed", "error", err)
		}
	}
	return nil
}

// ReviewLosses ends losses that are over. It stops at the first one that is not, because the problem stays then anyway.
func (o *Operator) ReviewLosses(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	for _, l := range o.currentLosses() {
		if now, ok := o.losses.get(l.Ref.Object); ok && !o.isOnItsPage(ctx, now) { // a search may have moved or ended it
			if err := o.locateLosses(ctx); err != nil {
				return err
			}
		}
		if _, ok := o.losses.get(l.Ref.Object); !ok {
			continue
		}
		if failures, err := lostBlocks(ctx, o.Tier.Bucket, []cold.Ref{l.Ref}); err != nil || len(failures) > 0 {
			return err
		}
		o.endLoss(l.Ref.Object)
	}
	return nil
}

// isOnItsPage reports whether the page on which l was seen last still has live entries in its block.
func (o *Operator) isOnItsPage(ctx context.Context, l loss) bool {
	if l.shard == 0 {
		return false
	}
	page, err := o.usedPage(ctx, l.shard, l.page)
	return err == nil && slices.ContainsFunc(page.Segments, l.isLiveIn)
}

func (l loss) isLiveIn(s cold.UsedSegment) bool {
	return s.Object == l.Ref.Object && slices.Contains(s.LiveRefs(), l.Ref)
}

// locateLosses finds the page of each loss, and ends those that are on none. It reads the manifests of all shards,
// because a RENAME or a split moves a segment.
func (o *Operator) locateLosses(ctx context.Context) error {
	unseen := make(map[string]loss)
	for _, l := range o.losses.all() {
		unseen[l.Ref.Object] = l
	}
	table := o.Members.Table()
	if len(table.Shards()) == 0 { // the node has just started, and would find no segment in use
		return members.ErrNoCluster
	}
	for _, shard := range table.Shards() {
		at := checkCursor{named: table.Map().Level >= level.LostSegments}
		for more := true; more && len(unseen) > 0; more = len(at.page) > 0 {
			page, err := o.usedPage(ctx, shard.ID, at)
			if err != nil {
				return err
			}
			for _, s := range page.Segments {
				if l, ok := unseen[s.Object]; ok && l.isLiveIn(s) {
					o.losses.add(loss{l.Lost, shard.ID, at})
					delete(unseen, s.Object)
				}
			}
			at.page = page.Next
		}
	}
	if len(o.Members.Table().Shards()) != len(table.Shards()) {
		return errors.New("a shard was split during the search")
	}
	for object := range unseen {
		o.endLoss(object)
	}
	return nil
}
