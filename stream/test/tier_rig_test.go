package test

import (
	"errors"
	"fmt"
	"strings"

	"millrace/internal/format/cold"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/state"
	"millrace/state/statetest"
	"millrace/stream/streamid"
)

// coldRig is a rig with a bucket in memory. It does the work of a shard's leader when a test asks for it.
type coldRig struct {
	*statetest.Rig
	objects map[string][]byte
	named   int // objects so far
	fetches int // blocks that were read from the bucket so far
	// blockEntries divides the blocks of first uploads further, so that few entries make many blocks; zero: it does not.
	blockEntries int
	// also gets each write of the leader, for other replicas; it may be nil.
	also func(cmds ...[][]byte)
}

func newColdRig(r *statetest.Rig) *coldRig { return &coldRig{Rig: r, objects: make(map[string][]byte)} }

// fetch returns the stored bytes of a block.
func (r *coldRig) fetch(ref cold.Ref) []byte {
	r.T.Helper()
	object, ok := r.objects[ref.Object]
	if !ok {
		r.T.Fatalf("the bucket has no object %s", ref.Object)
	}
	r.fetches++
	return object[ref.Offset : ref.Offset+ref.Size]
}

// coldView is a view with the blocks that a read has missed so far.
type coldView struct {
	kv.Reader
	blocks map[cold.Ref]*cold.Block
}

func (v coldView) ColdBlock(ref cold.Ref) *cold.Block { return v.blocks[ref] }

// readCold runs a reading call, and fetches the blocks that it misses.
func (r *coldRig) readCold(cmds ...[][]byte) []resp.Value {
	r.T.Helper()
	view := coldView{r.Reader(), make(map[cold.Ref]*cold.Block)}
	for {
		replies, refusal, err := r.State.Read(view, r.NowMS, cmds)
		miss, ok := errors.AsType[*cold.Miss](err)
		switch {
		case !ok && err != nil:
			r.T.Fatalf("%s: %v", cmds, err)
		case refusal != nil:
			return []resp.Value{*refusal}
		case !ok:
			return replies
		}
		for _, ref := range miss.Need {
			if view.blocks[ref] != nil {
				r.T.Fatalf("%s misses %v, which is at hand", cmds, ref)
			}
			if view.blocks[ref], err = ref.Decode(r.fetch(ref)); err != nil {
				r.T.Fatal(err)
			}
		}
	}
}

// write applies a call on all replicas.
func (r *coldRig) write(cmds ...[][]byte) []resp.Value {
	r.T.Helper()
	if r.also != nil {
		r.also(cmds...)
	}
	return r.Apply(cmds...)
}

// load loads blocks.
func (r *coldRig) load(refs []cold.Ref) {
	r.T.Helper()
	for _, ref := range refs {
		if v := r.write(cold.LoadCommand(ref, r.fetch(ref)))[0]; v.IsErr() {
			r.T.Fatalf("load %v: %s", ref, v.Str)
		}
	}
}

// applyCold applies a call, and repeats it after it has loaded the blocks that it misses.
func (r *coldRig) applyCold(cmds ...[][]byte) []resp.Value {
	r.T.Helper()
	for range 1000 {
		replies := r.write(cmds...)
		miss := r.State.Missed()
		if miss == nil {
			return replies
		}
		r.load(miss.Need)
	}
	r.T.Fatalf("%s misses for ever", cmds)
	return nil
}

// run is rig.run with the blocks that the command needs.
func (r *coldRig) run(argv [][]byte) resp.Value {
	r.T.Helper()
	c, refusal := state.Lookup(argv)
	if refusal == nil && c.Check != nil {
		refusal = c.Check(argv)
	}
	switch {
	case refusal != nil:
		return *refusal
	case c.Is(command.Write):
		return statetest.Opened(r.applyCold(c.Resolved(argv))[0])
	}
	return statetest.Opened(r.readCold(argv)[0])
}

func (r *coldRig) do(line string) resp.Value {
	r.T.Helper()
	return r.run(statetest.Argv(strings.Fields(line)...))
}

func (r *coldRig) show(line string) string {
	r.T.Helper()
	return resp.Print(r.do(line), 2)
}

// coldUpload is an upload between its steps.
type coldUpload struct {
	*cold.Upload
	name   []byte
	object string
	rows   []cold.Row
}

// begin begins an upload of a stream, or returns nil.
func (r *coldRig) begin(name string, graceMS int64) *coldUpload {
	r.T.Helper()
	r.named++
	u := &coldUpload{name: []byte(name), object: fmt.Sprintf("c/%d", r.named)}
	var err error
	if u.Upload, err = cold.ParseBegin(r.write(cold.BeginCommand(u.name, u.object, graceMS))[0]); err != nil {
		r.T.Fatal(err)
	}
	if u.Upload == nil {
		return nil
	}
	return u
}

// put reads the entries of u and writes its object. It reports whether the upload was still under way.
func (r *coldRig) put(u *coldUpload) bool {
	r.T.Helper()
	var object []byte
	for from := u.From; from != (streamid.ID{}); {
		page, err := cold.ParsePage(r.readCold(cold.ReadCommand(u.name, u.object, from))[0])
		if errors.Is(err, cold.ErrAbandoned) {
			return false
		} else if err != nil {
			r.T.Fatal(err)
		}
		for _, plain := range r.divided(page.Blocks, u.Rewrite) {
			if stored, row := r.seal(plain); len(u.rows) < cold.SegmentBlocks {
				object, u.rows = append(object, stored...), append(u.rows, row)
			}
		}
		from = page.Next
	}
	if len(object) > 0 {
		r.objects[u.object] = object
	}
	return true
}

func (r *coldRig) seal(plain []byte) ([]byte, cold.Row) {
	r.T.Helper()
	stored, row, err := new(cold.Sealer).Seal(plain)
	if err != nil {
		r.T.Fatal(err)
	}
	return stored, row
}

// divided returns the entries of blocks in blocks of blockEntries.
func (r *coldRig) divided(blocks [][]byte, rewrite bool) (out [][]byte) {
	r.T.Helper()
	if r.blockEntries == 0 || rewrite {
		return blocks
	}
	var part cold.Builder
	for _, plain := range blocks {
		stored, row := r.seal(plain)
		b, err := cold.Ref{Row: row}.Decode(stored)
		if err != nil {
			r.T.Fatal(err)
		}
		for i, id := range b.IDs {
			if part.Add(id, b.Values[i]); part.Len() == r.blockEntries || i == len(b.IDs)-1 {
				out = append(out, part.Finish())
			}
		}
	}
	return out
}

// commit commits u, and reports whether the manifest has got it.
func (r *coldRig) commit(u *coldUpload) bool {
	r.T.Helper()
	ok, err := cold.ParseCommit(r.write(cold.CommitCommand(u.name, u.object, u.rows))[0])
	if err != nil {
		r.T.Fatalf("commit %+v %v: %v", u.Upload, u.rows, err)
	}
	return ok
}

// keep does all uploads, rewrites, sweeps and deletions that are due.
func (r *coldRig) keep(graceMS int64) {
	r.T.Helper()
	for range 10_000 {
		w, err := cold.ParseWork(r.readCold(cold.WorkCommand(graceMS, nil))[0])
		if err != nil {
			r.T.Fatal(err)
		}
		for _, name := range w.Streams {
			if u := r.begin(string(name), graceMS); u != nil && r.put(u) {
				r.commit(u)
			}
		}
		if w.Sweep {
			r.write(cold.SweepCommand())
		}
		if !r.collect(graceMS) && !w.Sweep && len(w.Streams) == 0 {
			return
		}
	}
	r.T.Fatal("the work of the leader does not end")
}

// collect deletes a page of garbage, and reports whether there was any.
func (r *coldRig) collect(graceMS int64) bool {
	r.T.Helper()
	page, err := cold.ParseGarbage(r.readCold(cold.GarbageCommand(graceMS, nil))[0])
	if err != nil {
		r.T.Fatal(err)
	}
	for _, g := range page.Objects {
		delete(r.objects, g.Object)
		r.write(cold.ForgetCommand(g.Key))
	}
	return len(page.Objects) > 0
}

// segments returns all records of the manifests.
func (r *coldRig) segments() (all []cold.Segment) {
	r.T.Helper()
	for cursor := []byte(nil); ; {
		page, err := cold.ParseSegments(r.readCold(cold.SegmentsCommand(cursor))[0])
		if err != nil {
			r.T.Fatal(err)
		}
		if all, cursor = append(all, page.Segments...), page.Next; len(cursor) == 0 {
			return all
		}
	}
}
