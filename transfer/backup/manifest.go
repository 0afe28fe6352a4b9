package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"millrace/internal/base/input"
	"millrace/internal/format/cold"
)

// Manifest is one backup.
type Manifest struct {
	Archived bool               `json:"archived"` // an archive begins with it
	ID       string             `json:"id"`       // sorts by time
	Cluster  string             `json:"cluster"`
	Map      Piece              `json:"map"`                 // shards, users and settings
	State    map[uint32][]Piece `json:"state"`               // by shard; empty in a backup with Spans
	Spans    map[uint32][]Span  `json:"spans,omitempty"`     // by shard
	HashKeys map[string][]byte  `json:"hash_keys,omitempty"` // see hashKey
	// Segment leads from these states to the moment of the backup.
	Segment
	// Bytes is the size of the state, and NewBytes of the part that the repository did not have, with the new cold entries.
	Bytes    int64 `json:"bytes"`
	NewBytes int64 `json:"new_bytes"`
}

// Size returns the bytes of the state and of the cold entries that m has.
func (m *Manifest) Size() int64 {
	if m.Cold == nil {
		return m.Bytes
	}
	return m.Bytes + m.Cold.Bytes
}

// Segment has the records of all shards up to one moment, from the end of the segment before.
type Segment struct {
	Time time.Time `json:"time"`
	// Taken is the time of the clocks at that moment, if the moment was ahead of them; see ahead.go.
	Taken   time.Time          `json:"taken,omitzero"`
	Records map[uint32][]Piece `json:"records"` // by shard
	// Leapt says that the clocks have leapt ahead since the segment before; see leaps.go.
	Leapt bool `json:"leapt,omitempty"`
	// Slips are the periods up to this segment in which the moments of its archive were ahead of the clocks.
	Slips slips `json:"slips,omitempty"`
	// Config is set if users or settings have changed since the segment before; see config.go.
	Config *Config `json:"config,omitempty"`
	// Cold is nil in a segment that commits no objects of tiered storage. In a backup, nil means that it has left them out.
	Cold *Cold `json:"cold,omitempty"`

	commits []cold.Segment // that the records try; only in a segment that is being written
}

func manifestFile(id string) string       { return backupsDir + "/" + id + ".json" }
func segmentFile(id string, n int) string { return fmt.Sprintf("%s/%s/%08d.json", logsDir, id, n) }

// receiptOf returns the name of an empty file that is written after a manifest or a segment. Without it, a repository
// that has lost its newest file would only look older, and a restore would miss data without a word.
func receiptOf(file string) string { return strings.TrimSuffix(file, ".json") + ".done" }

// publish writes a manifest or a segment, and then its receipt.
func (r *Repository) publish(ctx context.Context, file string, v any) error {
	if err := r.putJSON(ctx, file, v); err != nil {
		return err
	}
	_ = r.store.Put(ctx, receiptOf(file), nil) // the file is valid without it
	return nil
}

// published returns the names of the manifests or segments that a directory has or has lost, in order and without their ending.
func (r *Repository) published(ctx context.Context, dir string) (names []string, err error) {
	files, err := r.store.List(ctx, dir)
	for file := range files {
		if ending := path.Ext(file); ending == ".json" || ending == ".done" {
			names = append(names, strings.TrimSuffix(path.Base(file), ending))
		}
	}
	slices.Sort(names)
	return slices.Compact(names), err
}

// Backups returns the manifests that can be read, the oldest first. The error names the others. They lack State and Spans,
// which grow with the data. The Backup of a Point has these.
func (r *Repository) Backups(ctx context.Context) (all []*Manifest, err error) {
	ids, err := r.published(ctx, backupsDir)
	for _, id := range ids {
		file := manifestFile(id)
		switch m, e := r.manifest(ctx, id); {
		case e == nil:
			m.State, m.Spans = nil, nil
			all = append(all, m)
		case !errors.Is(e, fs.ErrNotExist):
			err = errors.Join(err, e)
		default:
			if _, e := r.store.Get(ctx, receiptOf(file)); !errors.Is(e, fs.ErrNotExist) { // otherwise a prune has just deleted both
				err = errors.Join(err, cmp.Or(e, damaged(file, "it is missing; to give this backup up, delete "+receiptOf(file))))
			}
		}
	}
	return all, err
}

// manifest reads a whole manifest.
func (r *Repository) manifest(ctx context.Context, id string) (*Manifest, error) {
	m := new(Manifest)
	if err := r.getJSON(ctx, manifestFile(id), m); err != nil {
		return nil, err
	}
	for _, spans := range m.Spans {
		if len(spans) == 0 || slices.ContainsFunc(spans, func(s Span) bool { return len(s.Layers) == 0 }) {
			return nil, damaged(manifestFile(id), "a shard has no layers")
		}
	}
	return m, nil
}

func errPruned(id string) error { return fmt.Errorf("a prune has just deleted the backup %s", id) }

// segment returns the segment with the number n of the archive of m.
func (r *Repository) segment(ctx context.Context, m *Manifest, n int) (s Segment, err error) {
	file := segmentFile(m.ID, n)
	if err = r.getJSON(ctx, file, &s); !errors.Is(err, fs.ErrNotExist) {
		return s, err
	}
	if _, err := r.store.Get(ctx, manifestFile(m.ID)); errors.Is(err, fs.ErrNotExist) {
		return s, errPruned(m.ID)
	}
	return s, damaged(file, "it is missing")
}

// ArchivedUntil returns the last moment that can be restored from m and its archive.
func (r *Repository) ArchivedUntil(ctx context.Context, m *Manifest) (time.Time, error) {
	last, err := r.lastSegment(ctx, m)
	return last.Time, err
}

// lastSegment returns the last segment of the archive of m. Without one, or with an error, it returns that of m itself.
func (r *Repository) lastSegment(ctx context.Context, m *Manifest) (Segment, error) {
	names, err := r.published(ctx, logsDir+"/"+m.ID)
	if err != nil || len(names) == 0 {
		return m.Segment, err
	}
	n, _ := strconv.Atoi(names[len(names)-1]) // another name is reported as missing
	last, err := r.segment(ctx, m, n)
	if err != nil {
		return m.Segment, err
	}
	return last, nil
}

// Point is a moment that can be restored.
type Point struct {
	Backup   *Manifest
	Time     time.Time
	segments []Segment
	live     *run // if set, the state is in its views, and not in the repository
}

// HasCold reports whether the backup and the archive of p have copied all its cold entries, if there are any.
func (p *Point) HasCold() bool {
	return p.Backup.Cold != nil && p.coldLack() == ""
}

// coldLack returns the first reason why cold entries of p could not be copied, or "".
func (p *Point) coldLack() string {
	for _, s := range p.segments {
		if s.Cold != nil && s.Cold.Lacks != "" {
			return s.Cold.Lacks
		}
	}
	return ""
}

// PointOf returns the point at a time between that of m and the end of its archive.
func (r *Repository) PointOf(ctx context.Context, m *Manifest, at time.Time) (*Point, error) {
	whole, err := r.manifest(ctx, m.ID)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errPruned(m.ID)
	} else if err != nil {
		return nil, err
	}
	p := &Point{Backup: whole, Time: at, segments: []Segment{m.Segment}}
	for n := 1; p.segments[n-1].Time.Before(at); n++ {
		s, err := r.segment(ctx, m, n)
		if err != nil {
			return nil, err
		}
		p.segments = append(p.segments, s)
	}
	return p, nil
}

// idLayout makes the ID of a backup from its time.
const idLayout = "20060102-150405.000"

// Find returns a point by its name: the ID of a backup, "latest", or a time in any form of [input.Time]. A time in whole seconds
// that no archive has also names the first backup within that second, because tools print times without their fraction.
func (r *Repository) Find(ctx context.Context, name string) (*Point, error) {
	all, unread := r.Backups(ctx)
	if name == "latest" && errors.Is(unread, ErrDamaged) {
		return nil, fmt.Errorf("the latest moment is not known, but --at takes the ID of a backup: %w", unread)
	}
	if name == "latest" && len(all) > 0 && unread == nil { // an older one must not pass for it
		return r.latest(ctx, all)
	}
	if i := slices.IndexFunc(all, func(m *Manifest) bool { return m.ID == name }); i >= 0 {
		return r.PointOf(ctx, all[i], all[i].Time)
	}
	hint := "millrace backup list shows the IDs and times"
	_, notID := time.Parse(idLayout, name)
	switch at, err := input.Time(name, time.Now().Truncate(time.Millisecond)); {
	case notID == nil, name == "latest": // the archive of an earlier backup must not pass for one that is damaged or gone
	case err != nil:
		hint = err.Error() + "; " + hint
	default:
		p, nearest, err := r.findTime(ctx, all, at)
		if p != nil || err != nil {
			return p, err
		}
		hint = "that is " + input.FormatTime(at) + nearest + "; " + hint
	}
	return nil, errors.Join(fmt.Errorf("no backup or archive has %.60q: %s", name, hint), unread)
}

// findTime returns the point at a time. If there is none, nearest names the moments around it that can be restored.
func (r *Repository) findTime(ctx context.Context, all []*Manifest, at time.Time) (p *Point, nearest string, err error) {
	var before time.Time
	var next *Manifest
	for i, m := range slices.Backward(all) {
		if at.Before(m.byClocks()) {
			next = m
			continue
		}
		last, err := r.lastSegment(ctx, m)
		switch until := last.Time; {
		case errors.Is(err, ErrDamaged), err == nil && !at.After(until): // an earlier moment does not need a damaged last segment
			if p, err = r.PointOf(ctx, m, at); err != nil {
				return nil, "", err
			}
			switch reached, err := r.moveToClocks(ctx, p, &last, all[i+1:]); {
			case err != nil:
				return nil, "", err
			case reached:
				return p, "", nil
			case p.ByClocks().After(before):
				before = p.ByClocks()
			}
		case err != nil:
			return nil, "", err
		case until.After(before):
			before = until
		}
	}
	if next != nil && next.byClocks().Truncate(time.Second).Equal(at) {
		p, err = r.PointOf(ctx, next, next.Time)
		return p, "", err
	}
	if !before.IsZero() {
		nearest += ", the last moment before it is " + input.FormatTime(before)
	}
	if next != nil {
		nearest += ", the first moment after it is " + input.FormatTime(next.byClocks())
	}
	return nil, nearest, nil
}

// latest returns the last moment. An archive may reach beyond a backup that was taken beside it.
func (r *Repository) latest(ctx context.Context, all []*Manifest) (*Point, error) {
	newest := all[len(all)-1]
	if m := lastArchived(all); m != nil {
		until, err := r.ArchivedUntil(ctx, m)
		if err != nil {
			return nil, fmt.Errorf("the latest moment is not known, but --at takes a time or the ID of a backup: %w", err)
		}
		if until.After(newest.Time) {
			return r.PointOf(ctx, m, until)
		}
	}
	return r.PointOf(ctx, newest, newest.Time)
}

// lastArchived returns the backup from which an archive may still go on, or nil.
func lastArchived(all []*Manifest) *Manifest {
	for _, m := range slices.Backward(all) {
		if m.Archived {
			return m
		}
	}
	return nil
}

// needs returns the files from which p is rebuilt.
func (p *Point) needs() []Piece {
	lists := slices.AppendSeq([][]Piece{{p.Backup.Map}}, maps.Values(p.Backup.State))
	for _, spans := range p.Backup.Spans {
		for _, s := range spans {
			lists = append(lists, s.needs())
		}
	}
	for _, s := range p.segments {
		lists = slices.AppendSeq(lists, maps.Values(s.Records))
	}
	if c := p.config(); c != nil {
		lists = append(lists, []Piece{c.Map})
	}
	return slices.Concat(lists...)
}

// aids returns the other files of m: the next backup reads the tables, and an export the names.
func (m *Manifest) aids() (files []Piece) {
	for _, spans := range m.Spans {
		for _, s := range spans {
			files = append(files, s.Layers[0].Names)
			for _, l := range s.Layers[1:] {
				files = append(files, l.Names, l.Table)
			}
		}
	}
	return distinct(files)
}

func distinct(files []Piece) []Piece {
	slices.SortFunc(files, func(a, b Piece) int { return cmp.Compare(a.File, b.File) })
	return slices.Compact(files)
}

// pieces returns all files of p.
func (p *Point) pieces() []Piece { return distinct(append(p.needs(), p.Backup.aids()...)) }

// point returns the moment of m itself.
func (m *Manifest) point() *Point {
	return &Point{Backup: m, Time: m.Time, segments: []Segment{m.Segment}}
}

func (m *Manifest) pieces() []Piece { return m.point().pieces() }
