package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"millrace/internal/format/cold"
	"millrace/internal/objstore"
)

// A repository has a copy of each object of tiered storage that its backups need. The copy is cut into files of whole
// blocks, which are compressed and encrypted like pieces. The name of a file says all about it, so a listing is the index:
//
//	cold/ID/CLUSTER/RANDOM.OFFSET.BYTES.STORED.p.SHA256
//	     |  |              |            |      e instead of p: the bucket of the cluster is encrypted
//	     |  |              |            the size of the file
//	     |  the object     the range of the object, before any encryption
//	     the backup that has written the file, or whose archive has
//
// Any backup may use the files of any other, also of one that was interrupted. An archive has no lock against a prune, so it
// uses only those of its backup and its own. Release 1.2 neither reads nor prunes this directory.

// listRanges is the most ranges in one list.
const listRanges = 10_000

// Cold names the objects that a backup needs, or that a segment of its archive adds to these.
type Cold struct {
	Lists []Piece `json:"lists,omitempty"` // each has ranges, and is never encrypted, so that a prune can read it
	Bytes int64   `json:"bytes"`           // of all ranges
	// Lacks says why some ranges could not be copied. It is empty if all were.
	Lacks string `json:"lacks,omitempty"`
	// Gone names an object that a record tries to commit, and that the bucket did not have. It is in no list, because the commit was
	// probably refused. Only the rebuilt state tells whether the object is needed, and so lost.
	Gone string `json:"gone,omitempty"`
}

// An objectRange is a range of whole blocks in an object.
type objectRange struct {
	Object string `json:"object"`
	Offset int64  `json:"offset"`
	Bytes  int64  `json:"bytes"`
}

func rangeOf(ref cold.Ref) objectRange {
	return objectRange{ref.Object, int64(ref.Offset), int64(ref.Size)}
}

func wholeObject(s *cold.Segment) objectRange { return objectRange{s.Object, 0, s.Size()} }

// putCold writes the lists of some ranges for a backup.
func (r *Repository) putCold(ctx context.Context, id string, needed []objectRange, lacks error) (*Cold, error) {
	c := new(Cold)
	if lacks != nil {
		c.Lacks = lacks.Error()
	}
	for _, e := range needed {
		c.Bytes += e.Bytes
	}
	for some := range slices.Chunk(needed, listRanges) {
		content, _ := json.Marshal(some) // cannot fail for this type
		list := pieceIn(coldDir+"/"+id+"/lists", sumOf(content), int64(len(content)))
		list.Plain = true
		file, err := r.encode(&list, content)
		if err != nil {
			return nil, err
		}
		if err := r.store.Put(ctx, list.File, file); err != nil {
			return nil, err
		}
		c.Lists = append(c.Lists, list)
	}
	return c, nil
}

// eachRange calls visit with the ranges in some lists.
func (r *Repository) eachRange(ctx context.Context, lists []Piece, visit func(objectRange)) error {
	return r.eachContent(ctx, lists, func(content []byte) error {
		var some []objectRange
		err := json.Unmarshal(content, &some)
		for _, e := range some {
			visit(e)
		}
		return err
	})
}

// A coldFile has a range of an object.
type coldFile struct {
	Piece
	offset    int64
	encrypted bool // the bucket of the cluster is
}

var coldFileName = regexp.MustCompile(`^` + coldDir + `/[^/]+/(.+)\.(\d{1,10})\.(\d{1,10})\.(\d{1,10})\.([pe])\.[0-9a-f]{64}$`)

// putColdFile writes the blocks that begin at first for a backup.
func (r *Repository) putColdFile(ctx context.Context, id string, first cold.Ref, blocks []byte, encrypted bool) error {
	sum := sumOf(blocks)
	file, err := r.encode(new(pieceIn(coldDir, sum, int64(len(blocks)))), blocks)
	if err != nil {
		return err
	}
	kind := "p"
	if encrypted {
		kind = "e"
	}
	name := fmt.Sprintf("%s/%s/%s.%d.%d.%d.%s.%s", coldDir, id, first.Object, first.Offset, len(blocks), len(file), kind, sum)
	return r.store.Put(ctx, name, file)
}

// coldFiles has the files of each object.
type coldFiles map[string][]coldFile

// coldFilesOf reads a listing. It leaves out files with the wrong size. Of two files with the same range, it takes the later backup's.
func coldFilesOf(listed map[string]objstore.File) coldFiles {
	all := make(coldFiles)
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(listed))) {
		parts := coldFileName.FindStringSubmatch(name)
		if parts == nil {
			continue
		}
		number := func(i int) int64 {
			n, _ := strconv.ParseInt(parts[i], 10, 64) // it has only a few digits
			return n
		}
		object := parts[1]
		f := coldFile{File: name, Bytes: number(3), Stored: number(4), offset: number(2), encrypted: parts[5] == "e"}
		if f.Stored == listed[name].Bytes && !all.has(objectRange{object, f.offset, f.Bytes}) {
			all[object] = append(all[object], f)
		}
	}
	return all
}

func (r *Repository) listCold(ctx context.Context) (coldFiles, error) {
	listed, err := r.store.List(ctx, coldDir)
	return coldFilesOf(listed), err
}

// blocksIn returns those of some blocks of its object that f has.
func (f coldFile) blocksIn(refs []cold.Ref) []cold.Ref {
	return slices.DeleteFunc(refs, func(ref cold.Ref) bool { return !f.covers(int64(ref.Offset)) })
}

func (f coldFile) covers(offset int64) bool { return f.offset <= offset && offset < f.offset+f.Bytes }

// at returns the file with a byte of an object.
func (all coldFiles) at(object string, offset int64) (coldFile, bool) {
	for _, f := range all[object] {
		if f.covers(offset) {
			return f, true
		}
	}
	return coldFile{}, false
}

// has reports whether the files have all of e.
func (all coldFiles) has(e objectRange) bool {
	for next := e.Offset; next < e.Offset+e.Bytes; {
		f, ok := all.at(e.Object, next)
		if !ok {
			return false
		}
		next = f.offset + f.Bytes
	}
	return true
}

// without returns those of some blocks that the files do not have.
func (all coldFiles) without(refs []cold.Ref) []cold.Ref {
	return slices.DeleteFunc(refs, func(ref cold.Ref) bool { return all.has(rangeOf(ref)) })
}

// unneededCold returns the files with cold entries that none of some backups needs, and none of their archives.
func (r *Repository) unneededCold(ctx context.Context, kept []*Manifest) (map[string]objstore.File, error) {
	unneeded, err := r.store.List(ctx, coldDir)
	if err != nil {
		return nil, err
	}
	files := coldFilesOf(unneeded)
	for _, m := range kept {
		maps.DeleteFunc(unneeded, func(name string, _ objstore.File) bool { return strings.HasPrefix(name, coldDir+"/"+m.ID+"/") })
		if m.Cold == nil {
			continue
		}
		err := r.eachRange(ctx, m.Cold.Lists, func(e objectRange) {
			for _, f := range files[e.Object] {
				delete(unneeded, f.File)
			}
		})
		if err != nil {
			return nil, err
		}
	}
	return unneeded, nil
}
