package migrate

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/internal/format/database"
	"millrace/internal/lang/glob"
)

// Pattern chooses keys, as MATCH of SCAN does. It sees the keys of a numbered database without their prefix, unless it begins with one.
type Pattern string

func (p Pattern) has(key string) bool {
	if p == "*" {
		return true
	}
	name := []byte(key)
	if database.Of([]byte(p)) == 0 {
		name = database.Of(name).Name(name)
	}
	return glob.Match([]byte(p), name)
}

// Options say how data is imported.
type Options struct {
	Target Server
	// Into is the database that Target selects, or 0. It is also the database that is read from the files of Redis.
	Into uint64
	// AllDatabases makes Replicate, Scan, Files and Verify take all databases of the source. Into must be 0.
	AllDatabases bool
	// Renumber gives some of these databases another number in the target.
	Renumber Renumbering
	Match    Pattern
	// Replace accepts that the target has keys that match. Those that the source has too are overwritten.
	Replace bool
	// Strict ends the import at the first thing that Millrace cannot take. Otherwise such things are counted.
	Strict bool
	// DryRun changes nothing on either side, and counts the keys by what would happen to them; see dryrun.go.
	DryRun bool
	// Progress is called often with the present state, by one goroutine at a time.
	Progress func(format string, args ...any)
	Log      *slog.Logger

	oneOfAll bool // other imports take the other databases; see EachDatabase
	follows  bool // the import goes on after its snapshot
}

// Import is one import. Its Tally counts the keys and commands, and the things that were left out.
//
// An Import from a server hands the work to parts, one for each master. A part is an Import with a source.
type Import struct {
	Tally
	Options
	target   *pool
	source   *master  // nil unless this is a part
	id       string   // in the names of its position keys
	database uint64   // of the source; the others are left out
	replay   *replay  // nil unless it reads an append-only file
	warned   sync.Map // the kinds of left-out things that are in the log

	// takers has an Import for each database of the source that a part takes with AllDatabases; see takers.go. Otherwise it is nil.
	takers map[uint64]*Import
	shared bool        // of a taker: its database of the target had keys before
	loads  atomic.Bool // of a taker: the snapshot has keys for it

	// onSent, unless nil, gets each key whose RESTORE was not refused. So the key has its new value, unless the reply was lost.
	onSent func(key string)

	piecesAsked   sync.Once
	piecesRefusal error // the result of refusalOfPieces

	building chan struct{} // has an element for each builder that is at work; all parts share it
}

// NewImport returns an Import whose connections end with ctx.
func NewImport(ctx context.Context, o Options) *Import {
	var mu sync.Mutex
	show := o.Progress
	o.Progress = func(format string, args ...any) {
		mu.Lock()
		defer mu.Unlock()
		show(format, args...)
	}
	return &Import{Options: o, target: newPool(ctx, o.Target), id: rand.Text()[:12], database: o.Into, building: make(chan struct{}, builders)}
}

// split returns a part for each master of source. Their connections end with ctx.
func (im *Import) split(ctx context.Context, source Redis) ([]*Import, error) {
	masters, err := source.masters(ctx)
	if err != nil {
		return nil, err
	}
	parts := make([]*Import, len(masters))
	for i, m := range masters {
		parts[i] = NewImport(ctx, im.Options)
		parts[i].source, parts[i].database, parts[i].building = m, source.Database, im.building
		if m.slots != nil {
			parts[i].Log = im.Log.With("slots", m.slots.String())
		}
	}
	return parts, nil
}

// collect adds the counts of the parts to those of im.
func (im *Import) collect(parts []*Import) {
	for _, part := range parts {
		im.merge(part.Counts()...)
	}
}

// all calls work with all parts at once, waits for them, and returns the first error.
func all(parts []*Import, work func(*Import) error) error {
	var g errgroup.Group
	for _, part := range parts {
		g.Go(func() error { return work(part) })
	}
	return g.Wait()
}

// leaveOut counts in t a thing that Millrace cannot take, or returns an error if the import is strict.
// It logs the first of each kind, because an import that follows shows its counts only at its end.
func (im *Import) leaveOut(t *Tally, kind, key string) error {
	if im.Strict {
		return fmt.Errorf("the key %v cannot be imported: %s", admin.Text(key), kind)
	}
	if _, before := im.warned.LoadOrStore(kind, true); !before {
		im.Log.Warn("the import leaves something out", "kind", kind, "example", admin.Text(key))
	}
	t.Add(LeftOut+kind, key)
	return nil
}

// leaveOutDamaged is leaveOut for a key whose value is inconsistent. Each is in the log, because it needs a person's look.
func (im *Import) leaveOutDamaged(t *Tally, key string, damage error) error {
	im.Log.Warn("a key of the source is inconsistent", "key", admin.Text(key), "error", damage)
	if err := im.leaveOut(t, "keys that are inconsistent", key); err != nil {
		return err
	}
	return im.dropReplaced(key)
}

// eachTargetKey calls visit with the keys of the target that belong to this import, several at a time.
func (im *Import) eachTargetKey(visit func(key string) error) error {
	return im.target.eachKey(im.Match, func(key string) error {
		if im.source != nil && !im.source.slots.has(key) {
			return nil
		}
		return visit(key)
	})
}

// checkEmpty keeps an import from overwriting data by mistake.
func (im *Import) checkEmpty() error {
	if im.DryRun { // it goes on, to count the keys that are in the way
		return nil
	}
	return im.CheckTarget()
}

// CheckTarget returns the error with which an import refuses to begin, because the target has keys that match. A dry
// run does not end with that error by itself.
func (im *Import) CheckTarget() error {
	if im.Replace {
		return nil
	}
	return im.checkNoKeys()
}

var errHasKeys = errors.New("the cluster has keys already")

// checkNoKeys returns an error that wraps errHasKeys if the target has keys that match.
func (im *Import) checkNoKeys() error {
	return im.eachTargetKey(func(key string) error {
		return fmt.Errorf("%w, such as %v: --match chooses others, and --replace overwrites them", errHasKeys, admin.Text(key))
	})
}
