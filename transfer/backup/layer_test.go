package backup

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"filippo.io/age"

	"millrace/admin"
	"millrace/internal/kv"
)

func noise(n int) string {
	b := make([]byte, n/2)
	rand.Read(b)
	return hex.EncodeToString(b)
}

// times runs n commands in transactions of per commands. In line, # stands for the number of
// the transaction, % for that of the command, and @ for size random bytes.
func times(c *admin.Conn, n, per, size int, line string) {
	for i := range n {
		if i%per == 0 {
			do(c, "MULTI")
		}
		do(c, strings.NewReplacer("#", fmt.Sprint(i/per), "%", fmt.Sprint(i), "@", noise(size)).Replace(line))
		if i%per == per-1 {
			do(c, "EXEC")
		}
	}
}

func sizeOf(dir directory) (bytes, files int64) {
	filepath.WalkDir(string(dir), func(_ string, e fs.DirEntry, _ error) error {
		if !e.IsDir() {
			bytes, files = bytes+must(e.Info()).Size(), files+1
		}
		return nil
	})
	return bytes, files
}

// createNext takes a backup with an ID of its own.
func createNext(t *testing.T, r *Repository, source Source) *Manifest {
	time.Sleep(2 * time.Millisecond)
	return must(r.Create(t.Context(), source))
}

// digest returns a function for Visit, which hashes all records except the positions of the shards.
func digest(sum *[]byte) func(kv.Reader, uint16, uint16) error {
	return func(state kv.Reader, first, last uint16) error {
		lo, hi := kv.SlotBounds(first, last)
		return scan(state, keyRange{lo, hi}, func(key, value []byte) error {
			if !bytes.Equal(key, kv.SystemKey(first, kv.SystemApplied)) {
				next := sha256.Sum256(fmt.Appendf(*sum, "%x %s", key, value))
				*sum = next[:]
			}
			return nil
		})
	}
}

// Each change touches all pieces of about 10 MB, and adds little to the repository.
func TestLaterBackupStoresTheChanges(t *testing.T) {
	t.Parallel()
	source, c := startNode(t)
	key, store := must(age.GenerateX25519Identity()), directory(t.TempDir())
	r := must(Init(t.Context(), store, []string{key.Recipient().String()}))
	// The keys decide where pieces end, and two spans that lose their border store some data again. So the IDs are fixed.
	// The trim takes an entry that is stored alone. If it cut a block, a timer would rewrite that block during a later change.
	times(c, 200, 1, 1500, "XADD s# 0-1 f @")
	times(c, 4000, 20, 1500, "XADD s# 1-% f @")
	times(c, 200, 1, 0, "XGROUP CREATE s# g 0")
	times(c, 2000, 100, 1000, "HSET h# f% @")
	times(c, 2000, 100, 1000, "RPUSH l# @")
	createNext(t, r, source)
	for _, change := range []struct {
		n    int
		line string
	}{
		{200, "XADD s# 2-0 f @"},
		{200, "XREADGROUP GROUP g ann COUNT 3 STREAMS s# >"},
		{20, "HSET h# f#50 @"},
		{20, "LPOP l# 3"},
		{20, "RPUSH l# @"},
		{200, "XTRIM s# MAXLEN 21"},
		{100, "DEL s#"},
	} {
		bytesBefore, filesBefore := sizeOf(store)
		times(c, change.n, 1, 100, change.line)
		createNext(t, r, source)
		if bytes, files := sizeOf(store); bytes-bytesBefore > int64(change.n)*1000+30_000 || files-filesBefore > 20 {
			t.Errorf("%s: %d more bytes in %d files", change.line, bytes-bytesBefore, files-filesBefore)
		}
	}
	r.Identities = []age.Identity{key}
	must(0, r.VerifyDeep(t.Context(), must(r.Find(t.Context(), "latest"))))
}

// Layers do not pile up, and the room of deleted data comes back.
func TestManyBackups(t *testing.T) {
	t.Parallel()
	ctx, store := t.Context(), directory(t.TempDir())
	source, c := startNode(t)
	r := must(Init(ctx, store, nil))
	times(c, 400, 20, 5000, "XADD s# * f @")
	first, stored := createNext(t, r, source), int64(0)
	for range 3 * maxLayers {
		times(c, 20, 1, 500, "XADD s# * f @")
		m := createNext(t, r, source)
		if stored += m.NewBytes; len(m.Spans[1][0].Layers) > maxLayers {
			t.Fatalf("%d layers", len(m.Spans[1][0].Layers))
		}
	}
	if stored > first.Bytes*3/4 {
		t.Errorf("appends of a fifth of %d bytes have stored %d", first.Bytes, stored)
	}
	before, _ := sizeOf(store)
	times(c, 19, 1, 0, "DEL s#")
	createNext(t, r, source)
	createNext(t, r, source)
	must(r.Prune(ctx, Expired(must(r.Backups(ctx)), 1, 0)))
	if after, _ := sizeOf(store); after > before/8 {
		t.Errorf("a twentieth of the data keeps %d of %d bytes", after, before)
	}
	must(0, r.VerifyDeep(ctx, must(r.Find(ctx, "latest"))))
}

// The next backup is whole after any one file of the layers was deleted, as the manual advises for a damaged one.
func TestBackupAfterALostFile(t *testing.T) {
	t.Parallel()
	ctx, store := t.Context(), directory(t.TempDir())
	source, c := startNode(t)
	r := must(Init(ctx, store, nil))
	times(c, 20, 20, 1000, "XADD b * f @")
	for kind := range 3 {
		add(c, "b")
		layers := createNext(t, r, source).Spans[1][0].Layers
		must(0, os.Remove(store.path(layers[len(layers)-1].files()[kind].File)))
		must(0, r.VerifyDeep(ctx, createNext(t, r, source).point()))
	}
}

// Release 1.2 reads only format 1. So the format rises with the first layers, and not before.
func TestFormatRisesWithLayers(t *testing.T) {
	t.Parallel()
	source, _ := startNode(t)
	r := must(Init(t.Context(), directory(t.TempDir()), nil))
	for i, layered := range []bool{false, true} {
		must(r.create(t.Context(), source, func(b *run) { b.layered = layered }))
		var s settings
		if must(0, r.getJSON(t.Context(), settingsFile, &s)); s.Format != i+1 {
			t.Errorf("with layers: %v, the format is %d", layered, s.Format)
		}
	}
}

func TestHashKeyOutlivesNodes(t *testing.T) {
	key := hashKeyOf(nil, []string{"a", "b"})
	sealed := key.seal([]string{"a", "b"})
	if *hashKeyOf(sealed, []string{"c", "b"}) != *key || *hashKeyOf(sealed, []string{"c"}) == *key {
		t.Error("exactly the nodes of the last backup must unseal its key")
	}
}

// The ID of a node, which every client can read, does not unseal the key.
func TestHashKeyIsSecret(t *testing.T) {
	t.Parallel()
	source, _ := startNode(t)
	r := must(Init(t.Context(), directory(t.TempDir()), nil))
	sealed := must(r.Create(t.Context(), source)).HashKeys
	c := r.newRun(source).cluster
	id, secret := must(c.overview(t.Context())).Nodes[0].ID, must(c.secrets(t.Context()))[0]
	if sealed[labelOf(id)] != nil || sealed[labelOf(secret)] == nil {
		t.Errorf("node %s has the secret %s, and the key is sealed as %v", id, secret, sealed)
	}
}

func FuzzTable(f *testing.F) {
	f.Add((&table{chunks: []chunk{{anchor: 1, bytes: 9}}, pieces: []recipe{{extents: []extent{{0, 16, 9}}}}}).encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		span := Span{Bytes: 9, Layers: []Layer{{Table: Piece{File: "table"}, Data: Piece{File: "data"}}}}
		_, _ = span.assemble(map[string][]byte{"table": b, "data": make([]byte, 25)}) // it must not panic
		if one, err := decodeTable(b); err == nil && !reflect.DeepEqual(must(decodeTable(one.encode())), one) {
			t.Errorf("%+v changes when it is written again", one)
		}
	})
}

// A backup warns of a file that is cut short and of a damaged table, and does not build on them. Verify finds the first kind without a key.
func TestBackupAfterDamage(t *testing.T) {
	t.Parallel()
	source, c := startNode(t)
	times(c, 20, 20, 1000, "XADD b * f @")
	key := must(age.GenerateX25519Identity())
	for _, tc := range []struct {
		kind int // in Layer.files
		how  string
	}{{0, "cut"}, {1, "cut"}, {2, "cut"}, {2, "flipped"}} {
		for _, changed := range []bool{false, true} {
			ctx, store := t.Context(), directory(t.TempDir())
			r := must(Init(ctx, store, []string{key.Recipient().String()}))
			first := createNext(t, r, source)
			name := first.Spans[1][0].Layers[0].files()[tc.kind].File
			must(0, os.WriteFile(store.path(name), damages(must(store.Get(ctx, name)))[tc.how], 0o600))
			if err := r.Verify(ctx, first.point()); tc.how == "cut" && !errors.Is(err, ErrDamaged) {
				t.Errorf("%v: Verify returns %v", tc, err)
			}
			if changed {
				add(c, "b")
			}
			var warnings []error
			warned := source
			warned.Damaged = func(files []error) { warnings = files }
			next := createNext(t, r, warned)
			r.Identities = []age.Identity{key}
			if err := r.VerifyDeep(ctx, next.point()); err != nil || len(warnings) != 1 || !strings.Contains(warnings[0].Error(), name) {
				t.Errorf("%v, changed: %v: the next backup warns of %v, and has %v", tc, changed, warnings, err)
			}
		}
	}
}

// The spans within a large stream have no names, and so share one file for them.
func TestLayerFilesAreWrittenOnce(t *testing.T) {
	t.Parallel()
	source, c := startNode(t)
	times(c, 300, 10, 60_000, "XADD b * f @")
	var written sync.Map
	store := hooked{store: directory(t.TempDir()), hook: func(verb, name string, do func() error) error {
		if verb == "put" && strings.HasPrefix(name, layersDir) {
			if _, again := written.LoadOrStore(name, true); again {
				t.Errorf("%s is written again", name)
			}
		}
		return do()
	}}
	spans := createNext(t, must(Init(t.Context(), store, nil)), source).Spans[1]
	if spans[1].Layers[0].Names != spans[2].Layers[0].Names {
		t.Error("no file is shared")
	}
}

// A span that has not changed gets the same table again. That must replace the damaged file, which mends the earlier backup too.
func TestDamagedTableOfAnUnchangedSpan(t *testing.T) {
	t.Parallel()
	ctx, store := t.Context(), directory(t.TempDir())
	source, c := startNode(t)
	times(c, 240, 10, 60_000, "XADD b * f @")
	r := must(Init(ctx, store, nil))
	first := createNext(t, r, source)
	table := first.Spans[1][1].Layers[0].Table
	must(0, os.WriteFile(store.path(table.File), damages(must(store.Get(ctx, table.File)))["flipped"], 0o600))
	var warnings []error
	source.Damaged = func(files []error) { warnings = files }
	next := createNext(t, r, source)
	if _, err := r.getPiece(ctx, table); err != nil || len(warnings) != 1 || next.Spans[1][1].Layers[0].Table != table {
		t.Errorf("the backup warns of %v, and the table has %v", warnings, err)
	}
}

// A flipped bit leaves the size of a file as it is.
func TestVerifyChecksSums(t *testing.T) {
	t.Parallel()
	source, c := startNode(t)
	times(c, 20, 20, 1000, "XADD b * f @")
	ctx, store := t.Context(), directory(t.TempDir())
	r := must(Init(ctx, store, nil))
	p := createNext(t, r, source).point()
	for _, piece := range p.pieces() {
		sound := must(store.Get(ctx, piece.File))
		must(0, os.WriteFile(store.path(piece.File), damages(sound)["flipped"], 0o600))
		if err := r.Verify(ctx, p); !errors.Is(err, ErrDamaged) {
			t.Errorf("with a flipped bit in %s, Verify returns %v", piece.File, err)
		}
		must(0, os.WriteFile(store.path(piece.File), sound, 0o600))
	}
	must(0, r.Verify(ctx, p))
}
