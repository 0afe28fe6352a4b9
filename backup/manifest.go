package backup

import (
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
)

// Manifest is one backup.
type Manifest struct {
	Archived bool               `json:"archived"` // an archive begins with it
	ID       string             `json:"id"`       // sorts by time
	Cluster  string             `json:"cluster"`
	Map      Piece              `json:"map"`   // shards, users and settings
	State    map[uint32][]Piece `json:"state"` // by shard
	// Segment leads from these states to the moment of the backup.
	Segment
	// Bytes is the size of all pieces of the state, and NewBytes of those that the repository did not have.
	Bytes    int64 `json:"bytes"`
	NewBytes int64 `json:"new_bytes"`
}

// Segment has the records of all shards up to one moment, from the end of the segment before.
type Segment struct {
	Time    time.Time          `json:"time"`
	Records map[uint32][]Piece `json:"records"` // by shard
}

func manifestFile(id string) string       { return backupsDir + "/" + id + ".json" }
func segmentFile(id string, n int) string { return fmt.Sprintf("%s/%s/%08d.json", logsDir, id, n) }

// jsonFiles returns the names of the manifests or segments in a directory, in order and without their ending.
func (r *Repository) jsonFiles(ctx context.Context, dir string) (names []string, err error) {
	files, err := r.store.List(ctx, dir)
	for file := range files {
		if name, ok := strings.CutSuffix(path.Base(file), ".json"); ok {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names, err
}

// Backups returns the manifests that can be read, the oldest first. The error names the others.
func (r *Repository) Backups(ctx context.Context) (all []*Manifest, err error) {
	ids, err := r.jsonFiles(ctx, backupsDir)
	for _, id := range ids {
		m := new(Manifest)
		if e := r.getJSON(ctx, manifestFile(id), m); e != nil {
			err = errors.Join(err, e)
			continue
		}
		all = append(all, m)
	}
	return all, err
}

// ArchivedUntil returns the last moment that can be restored from m and its archive.
func (r *Repository) ArchivedUntil(ctx context.Context, m *Manifest) (time.Time, error) {
	names, err := r.jsonFiles(ctx, logsDir+"/"+m.ID)
	last := Segment{Time: m.Time}
	if len(names) > 0 {
		n, _ := strconv.Atoi(names[len(names)-1]) // another name is reported as missing
		err = r.getJSON(ctx, segmentFile(m.ID, n), &last)
	}
	return last.Time, err
}

// Point is a moment that can be restored.
type Point struct {
	Backup   *Manifest
	Time     time.Time
	segments []Segment
}

// PointOf returns the point at a time between that of m and the end of its archive.
func (r *Repository) PointOf(ctx context.Context, m *Manifest, at time.Time) (*Point, error) {
	p := &Point{m, at, []Segment{m.Segment}}
	for n := 1; p.segments[n-1].Time.Before(at); n++ {
		var s Segment
		if err := r.getJSON(ctx, segmentFile(m.ID, n), &s); errors.Is(err, fs.ErrNotExist) {
			return nil, damaged(segmentFile(m.ID, n), "it is missing")
		} else if err != nil {
			return nil, err
		}
		p.segments = append(p.segments, s)
	}
	return p, nil
}

// Find returns a point by its name: the ID of a backup, a time in RFC 3339, or "latest".
func (r *Repository) Find(ctx context.Context, name string) (*Point, error) {
	all, unread := r.Backups(ctx)
	if name == "latest" && len(all) > 0 && unread == nil { // an older one must not pass for it
		return r.latest(ctx, all)
	}
	at, notTime := time.Parse(time.RFC3339, name)
	for _, m := range slices.Backward(all) {
		if m.ID == name {
			return r.PointOf(ctx, m, m.Time)
		}
		if notTime != nil || at.Before(m.Time) {
			continue
		}
		switch until, err := r.ArchivedUntil(ctx, m); {
		case errors.Is(err, ErrDamaged): // an earlier moment does not need the last segment
			return r.PointOf(ctx, m, at)
		case err != nil:
			return nil, err
		case !at.After(until):
			return r.PointOf(ctx, m, at)
		}
	}
	return nil, errors.Join(fmt.Errorf("no backup or archive has %q: millrace backup list shows the IDs and times", name), unread)
}

// latest returns the last moment. An archive may reach beyond a backup that was taken beside it.
func (r *Repository) latest(ctx context.Context, all []*Manifest) (*Point, error) {
	newest := all[len(all)-1]
	if m := lastArchived(all); m != nil {
		until, err := r.ArchivedUntil(ctx, m)
		if err != nil {
			return nil, err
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

// pieces returns all pieces that p needs.
func (p *Point) pieces() []Piece {
	lists := slices.AppendSeq([][]Piece{{p.Backup.Map}}, maps.Values(p.Backup.State))
	for _, s := range p.segments {
		lists = slices.AppendSeq(lists, maps.Values(s.Records))
	}
	return slices.Concat(lists...)
}

func (m *Manifest) pieces() []Piece {
	return (&Point{Backup: m, segments: []Segment{m.Segment}}).pieces()
}
