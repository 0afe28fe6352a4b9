package migrate

import (
	"context"
	"iter"
	"maps"
	"os"
	"slices"
	"sync"

	"millrace/admin"
	"millrace/internal/base/level"
	"millrace/internal/format/database"
	"millrace/internal/kv"
	"millrace/node/placement"
	machine "millrace/state"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/transfer/backup"
)

// DUMP refuses the streams of Millrace that are large, cold or partitioned. A scan reads those at the end of each pass as an export
// does, at one moment, and loads them as it would from a file. Only cold entries come by XRANGE, so that the tool needs no bucket.

// postponed holds the streams that wait for the end of a pass. Its methods are safe for concurrent use.
type postponed struct {
	asked   sync.Once
	allowed bool // whether both sides are at feature level 7, and the users have the rights
	err     error

	mu      sync.Mutex
	streams map[string]settings // as fetch has read them; guarded by mu
}

// postpone notes a stream with the settings s for copyPostponed, and reports whether that can copy it.
func (c *comparer) postpone(key string, s settings) (bool, error) {
	p := &c.postponed
	p.asked.Do(func() {
		if p.allowed, p.err = c.takesPieces(); p.allowed {
			p.allowed, p.err = exportsInPlace(c.source.pool)
		}
	})
	if !p.allowed || s.partitioned() && c.Into != 0 {
		return false, p.err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.streams == nil {
		p.streams = make(map[string]settings)
	}
	p.streams[key] = s
	return true, nil
}

// exportsInPlace reports whether the user may export from a cluster, and that needs no copy of all its data.
func exportsInPlace(cluster *pool) (bool, error) {
	reply, err := cluster.do("MILLRACE", "BACKUP", "MAP")
	if admin.Refused(err, "ERR", "NOPERM") {
		return false, nil
	}
	if err != nil || len(reply.Elems) == 0 {
		return false, err
	}
	m, err := placement.DecodeMap(reply.Elems[0].Str)
	return err == nil && m.Level >= level.StreamsLoadInPieces, nil // the map of a later release may not decode
}

// copyPostponed copies the streams that postpone has noted. No other goroutine may use c meanwhile.
func (c *comparer) copyPostponed() error {
	v := &sourceView{comparer: c, streams: c.postponed.streams}
	if c.postponed.streams = nil; len(v.streams) == 0 {
		return nil
	}
	dir, err := os.MkdirTemp("", "millrace-import-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }() // the result of the import does not depend on it
	store, _ := backup.OpenStore(dir)        // cannot fail for a path
	if v.repository, err = backup.Init(c.source.ctx, store, nil); err != nil {
		return err
	}
	v.repository.Temporary = true
	return v.repository.Present(c.source.ctx, backup.Source{Nodes: []backup.Dialer{c.source.connect}}, v.copy)
}

// sourceView has some streams of the source at one moment.
type sourceView struct {
	*comparer
	streams    map[string]settings
	repository *backup.Repository
}

// copy loads the streams. As for a file, it reads them twice, because their links and partitions are checked before any changes.
func (v *sourceView) copy(ctx context.Context, p *backup.Point) error {
	options := v.Options
	options.Replace = options.Replace || !options.DryRun // a key that is in the way is an earlier copy
	l := newLinesLoader(NewImport(v.target.ctx, options))
	l.knowsPolicies = false // the comparison counts the streams that lack a rule
	err := v.each(ctx, p, func(k *fileKey) error {
		l.plan.add(k)
		return nil
	})
	if err != nil {
		return err
	}
	for _, links := range l.plan.links {
		for i, to := range links.letters {
			links.letters[i] = string(database.Number(v.database).Name([]byte(to)))
		}
	}
	if err := l.checkPlan(); err != nil {
		return err
	}
	err = v.each(ctx, p, func(k *fileKey) error {
		var outcome Tally
		err := l.key(k)
		l.moveTo(&outcome)
		v.noteOutcome(string(k.Name), &outcome)
		if vanished(err) && k.partitioning == nil { // the comparison finds what a client has done to it
			return nil
		}
		return err
	})
	if err = l.finish(err); err != nil || l.DryRun {
		return err
	}
	return v.keepLocalLimits()
}

// keepLocalLimits gives the copies the local limits that their keys had in the target.
func (v *sourceView) keepLocalLimits() error {
	for key, s := range v.streams {
		if s.local == nil {
			continue
		}
		if _, err := v.target.do(append([]string{"XCFGSET", key}, s.local...)...); err != nil && !vanished(err) {
			return keyError(key, err)
		}
	}
	return nil
}

// each calls visit with each of the streams that still exists, under its name in its database.
func (v *sourceView) each(ctx context.Context, p *backup.Point, visit func(*fileKey) error) error {
	db := database.Number(v.database)
	sel := backup.Selection{Wanted: func(name []byte) bool {
		_, wanted := v.streams[string(db.Name(name))]
		return wanted && database.Of(name) == db
	}}
	for _, key := range slices.Sorted(maps.Keys(v.streams)) {
		sel.Names = append(sel.Names, db.Key([]byte(key)))
	}
	return v.repository.VisitKeys(ctx, p, sel, func(view kv.Reader, shard *machine.State, name []byte) error {
		return shard.ExportKey(view, p.ByClocks().UnixMilli(), name, true, func(exported *rdb.Key, parts *protocol.Partitioning) error {
			if exported.Stream == nil { // the comparison finds that a client has replaced it
				return nil
			}
			exported.Name = db.Name(name)
			return visit(v.keyOf(exported, parts))
		})
	})
}

// keyOf returns an exported stream as a file would have it. parts is nil unless it is partitioned.
func (v *sourceView) keyOf(exported *rdb.Key, parts *protocol.Partitioning) *fileKey {
	s := v.streams[string(exported.Name)]
	large := func(k *rdb.Key) *fileKey {
		held := &fileKey{Key: k, typ: typeOf(k), large: true}
		if s.tiers() || s.number("cold-entries") > 0 {
			k.Chunks = v.rangeOf(held)
		}
		return held
	}
	if parts == nil {
		return large(exported)
	}
	k := &fileKey{Key: exported, typ: typeOf(exported), partitioning: parts}
	for _, part := range parts.Partitions {
		k.partitions = append(k.partitions, large(part.Key))
	}
	k.shareIDMPLimits()
	return k
}

// rangeOf returns the entries of k as XRANGE has them now, up to its last ID. It sets readErr if it cannot read them.
func (v *sourceView) rangeOf(k *fileKey) iter.Seq[*rdb.Chunk] {
	return v.source.chunksOf(string(k.Name), k.Stream.Last, func(err error) {
		if kind, _, errType := v.source.describe(string(k.Name)); errType == nil && kind != "stream" {
			err = errVanished
		}
		k.readErr = err
	})
}
