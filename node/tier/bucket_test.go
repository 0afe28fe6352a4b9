package tier

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"

	"millrace/internal/format/cold"
	"millrace/internal/objstore/s3test"
	"millrace/stream/streamid"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// segment is an object with blocks of one random value each.
type segment struct {
	refs    []cold.Ref
	content []byte
}

func (s segment) stored(i int) []byte { return s.content[s.refs[i].Offset:][:s.refs[i].Size] }

func newSegment(object string, blocks, valueBytes int) (s segment) {
	random, manifest := rand.NewChaCha8([32]byte{}), cold.Segment{Object: object}
	for i := range blocks {
		var b cold.Builder
		value := make([]byte, valueBytes)
		random.Read(value)
		b.Add(streamid.ID{MS: uint64(i + 1)}, value)
		stored, row, err := new(cold.Sealer).Seal(b.Finish())
		must(0, err)
		s.content, manifest.Rows = append(s.content, stored...), append(manifest.Rows, row)
	}
	s.refs = manifest.Refs()
	return s
}

func (s segment) put(ctx context.Context, b *Bucket) error {
	return b.Put(ctx, s.refs[0].Object, func(w io.Writer) error {
		_, err := w.Write(s.content)
		return err
	})
}

func identityFile(t *testing.T, identities ...fmt.Stringer) string {
	path, text := filepath.Join(t.TempDir(), "identity"), "# a comment\n"
	for _, id := range identities {
		text += id.String() + "\n"
	}
	must(0, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func openMarked(t *testing.T, address, identities string) *Bucket {
	b := must(Open(address, identities))
	b.Expect(must(b.CreateMarker(t.Context())))
	return b
}

func startS3(t *testing.T) *s3test.Server {
	s3 := s3test.Start()
	t.Cleanup(s3.Close)
	return s3
}

// eachBucket runs a test with a directory and with S3, each plain and encrypted.
func eachBucket(t *testing.T, test func(*testing.T, *Bucket)) {
	for _, kind := range []string{"directory", "s3", "directory encrypted", "s3 encrypted"} {
		t.Run(kind, func(t *testing.T) {
			address, identities := filepath.Join(t.TempDir(), "new"), ""
			if strings.HasPrefix(kind, "s3") {
				address = startS3(t).URL()
			}
			if strings.HasSuffix(kind, "encrypted") {
				identities = identityFile(t, must(age.GenerateX25519Identity()))
			}
			test(t, openMarked(t, address, identities))
		})
	}
}

func raw(t *testing.T, b *Bucket, object string) []byte {
	content, _, err := b.store.GetRange(t.Context(), object, 0, 1<<30)
	return must(content, err)
}

func isLost(err error) bool {
	_, lost := errors.AsType[*cold.Lost](err)
	return lost
}

func TestSegmentLife(t *testing.T) {
	eachBucket(t, func(t *testing.T, b *Bucket) {
		ctx := t.Context()
		const framing = 7 // of a block with one large value
		for _, valueBytes := range []int{40, chunkBytes - framing, 100_000} {
			object := fmt.Sprint("c/", valueBytes)
			s := newSegment(object, 3, valueBytes)
			must(0, s.put(ctx, b))
			for i, ref := range s.refs {
				if !bytes.Equal(must(b.Get(ctx, ref)), s.stored(i)) {
					t.Errorf("%s: block %d differs", object, i)
				}
			}
			if bytes.Contains(raw(t, b, object), s.content[10:40]) == b.Encrypted() {
				t.Errorf("%s: wrong encryption", object)
			}
			if all := must(b.List(ctx)); len(all) != 1 || all[object].Bytes < int64(len(s.content)) {
				t.Errorf("listed %v", all)
			}
			must(0, b.Delete(ctx, object))
			must(0, b.Delete(ctx, object))
			if _, err := b.Get(ctx, s.refs[0]); !isLost(err) || strings.Contains(err.Error(), b.Address()) {
				t.Errorf("after Delete: %v", err)
			}
		}
		err := b.Put(ctx, "c/failed", func(io.Writer) error { return io.ErrClosedPipe })
		if all := must(b.List(ctx)); !errors.Is(err, io.ErrClosedPipe) || len(all) > 0 {
			t.Errorf("%v has left %v", err, all)
		}
	})
}

// Damage gives a *cold.Lost and never wrong bytes, and a repair takes effect at once.
func TestDamage(t *testing.T) {
	eachBucket(t, func(t *testing.T, b *Bucket) {
		ctx, s := t.Context(), newSegment("c/one", 3, 150_000)
		must(0, s.put(ctx, b))
		whole := raw(t, b, "c/one")
		flip := func(at int) []byte {
			changed := slices.Clone(whole)
			changed[at] ^= 1
			return changed
		}
		for name, content := range map[string][]byte{
			"intro": flip(0), "header": flip(100), "middle": flip(len(whole) / 2), "end": flip(len(whole) - 1),
			"cut": whole[:len(whole)/2], "cut header": whole[:50], "empty": {},
		} {
			if b.keys != nil {
				b.keys.envelopes.Purge()
			}
			must(0, b.store.Put(ctx, "c/one", content))
			lost := 0
			for i, got := range b.getRun(ctx, s.refs) {
				if isLost(got.err) {
					lost++
				} else if got.err != nil || !bytes.Equal(got.stored, s.stored(i)) {
					t.Errorf("%s: block %d: %v", name, i, got.err)
				}
			}
			if lost == 0 || name == "middle" && lost != 1 {
				t.Errorf("%s: %d blocks are lost", name, lost)
			}
			must(0, b.store.Put(ctx, "c/one", whole))
			for _, ref := range s.refs {
				if _, err := b.Get(ctx, ref); err != nil {
					t.Errorf("%s, repaired: %v", name, err)
				}
			}
		}
	})
}

// failingProbe is a store that cannot give the first bytes of an object alone.
type failingProbe struct{ store }

func (s failingProbe) GetRange(ctx context.Context, name string, offset, n int64) ([]byte, int64, error) {
	if offset == 0 && n == int64(len(ageIntro)) {
		return nil, 0, errors.New("no answer")
	}
	return s.store.GetRange(ctx, name, offset, n)
}

// TestEncryptedIsNotDamaged reads a sound segment without its identity. Neither a courier nor TIER DROP may give it up.
func TestEncryptedIsNotDamaged(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	s, reader := newSegment("c/one", 2, 1000), openMarked(t, dir, "")
	must(0, s.put(ctx, openMarked(t, dir, identityFile(t, must(age.GenerateX25519Identity())))))
	if _, err := reader.Get(ctx, s.refs[1]); !isLost(err) || cold.LostForGood(cold.WordLost+err.Error()) {
		t.Errorf("without an identity: %v", err)
	}
	reader.store = failingProbe{reader.store}
	if _, err := reader.Get(ctx, s.refs[1]); err == nil || isLost(err) {
		t.Errorf("with a failed request: %v", err)
	}
	must(0, reader.store.Purge(ctx, "c/one"))
	if _, err := reader.Get(ctx, s.refs[1]); err == nil || !cold.LostForGood(cold.WordLost+err.Error()) {
		t.Errorf("without the object: %v", err)
	}
}

func TestIdentities(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	old, next := must(age.GenerateX25519Identity()), must(age.GenerateHybridIdentity())
	buckets := []*Bucket{openMarked(t, dir, ""), openMarked(t, dir, identityFile(t, old)), openMarked(t, dir, identityFile(t, next, old))}
	for i, writer := range buckets {
		s := newSegment(fmt.Sprint("c/", i), 2, 1000)
		must(0, s.put(ctx, writer))
		for j, reader := range buckets {
			var want error
			if j < i {
				want = []error{errNoIdentity, errWrongIdentity}[j]
			}
			source := reader.Source(ctx)
			block := source.ColdBlock(s.refs[1])
			if err := source.Err(); !errors.Is(err, want) || isLost(err) != (want != nil) || (block == nil) != (want != nil) {
				t.Errorf("written by %d, read by %d: %v", i, j, err)
			}
		}
	}
	for _, bad := range [][2]string{{"", ""}, {"file://", ""}, {"ftp://host/x", ""}, {dir, dir + "/none"}, {dir, identityFile(t)}, {dir, identityFile(t, old.Recipient())}} {
		if _, err := Open(bad[0], bad[1]); err == nil {
			t.Errorf("%q was opened", bad)
		}
	}
}

func TestIdentityFileAsTyped(t *testing.T) {
	id := must(age.GenerateX25519Identity())
	secret, public := id.String(), id.Recipient().String()
	for text, wantErr := range map[string]string{
		secret:                              "",
		"\ufeff# new\r\n" + secret + "\r\n": "",
		"  # new\n  " + secret + " \n \n":   "",
		secret + " # since May":             "",
		public:                              "line 1: this is a public key",
		"Public key: " + public:             "line 1: this is a public key",
		secret + "\n" + public:              "line 2: this is a public key",
		"# public key: " + public:           "it has no identity",
		"\n" + secret[:60]:                  "line 2: the identity is cut short",
		strings.ToLower(secret):             "line 1: this is no identity",
	} {
		path := filepath.Join(t.TempDir(), "identity")
		must(0, os.WriteFile(path, []byte(text), 0o600))
		b, err := Open(t.TempDir(), path)
		switch {
		case wantErr != "":
			if got := fmt.Sprint(err); !strings.Contains(got, wantErr) || strings.Contains(strings.ToUpper(got), secret[20:30]) {
				t.Errorf("%q: %v, want %q without the secret", text, err, wantErr)
			}
		case err != nil:
			t.Errorf("%q: %v", text, err)
		case !slices.Equal(b.Identities(), []string{public[len(public)-8:]}):
			t.Errorf("%q has the identities %q", text, b.Identities())
		}
	}
}

// A bucket without the cluster's marker loses nothing, and is not changed.
func TestWrongBucket(t *testing.T) {
	eachBucket(t, func(t *testing.T, b *Bucket) {
		ctx, kept, absent := t.Context(), newSegment("c/kept", 1, 10), newSegment("c/absent", 1, 10)
		if again := must(b.CreateMarker(ctx)); again != *b.marker.Load() {
			t.Errorf("a second marker %s", again)
		}
		must(0, kept.put(ctx, b))
		b.Expect("OTHER")
		_, getErr := b.Get(ctx, absent.refs[0])
		_, listErr := b.List(ctx)
		_, holdsErr := b.Holds(ctx)
		for i, err := range []error{getErr, listErr, holdsErr, absent.put(ctx, b), b.Delete(ctx, "c/kept"), b.PutHold(ctx, Hold{Name: "h"}), b.Release(ctx, "h")} {
			if !errors.Is(err, ErrNoMarker) || isLost(err) {
				t.Errorf("operation %d: %v", i, err)
			}
		}
		if files := must(b.store.List(ctx, "")); len(files) != 2 {
			t.Errorf("the bucket has %v", files)
		}
	})
}

func TestUnmountedDuringPut(t *testing.T) {
	dir := t.TempDir()
	err := openMarked(t, dir, "").Put(t.Context(), "c/one", func(io.Writer) error { return os.RemoveAll(filepath.Join(dir, markersDir)) })
	if !errors.Is(err, ErrNoMarker) || !errors.Is(must(Open(dir+"/none", "")).Check(t.Context()), ErrNoMarker) {
		t.Error(err)
	}
}

func TestObjectNames(t *testing.T) {
	b := openMarked(t, filepath.Join(t.TempDir(), "a", "b"), "")
	for _, name := range []string{"", "c", "c/", "../x", "c/../../x", "holds/h", "markers/" + *b.marker.Load()} {
		if b.Delete(t.Context(), name) == nil || b.Put(t.Context(), name, func(io.Writer) error { return nil }) == nil {
			t.Errorf("%q was taken", name)
		}
	}
}

func TestHolds(t *testing.T) {
	eachBucket(t, func(t *testing.T, b *Bucket) {
		ctx, want := t.Context(), []Hold{{Name: "a", Note: "<a> & b", FromMS: 5}, {Name: "b", FromMS: 7, ToMS: 7}}
		for _, h := range []Hold{want[1], {Name: "a", FromMS: 1}, want[0]} {
			must(0, b.PutHold(ctx, h))
		}
		for _, h := range []Hold{{}, {Name: ".."}, {Name: "x/y"}, {Name: "x.part"}, {Name: "x", FromMS: 2, ToMS: 1}, {Name: "x", Note: strings.Repeat("n", maxHoldBytes)}} {
			if b.PutHold(ctx, h) == nil {
				t.Errorf("%q was taken", h.Name)
			}
		}
		must(0, b.store.Put(ctx, "holds/c.1.part", []byte("half")))
		if got := must(b.Holds(ctx)); !slices.Equal(got, want) {
			t.Errorf("got %v", got)
		}
		must(0, b.store.Put(ctx, "holds/a", bytes.Replace(raw(t, b, "holds/a"), []byte(`ms":5`), []byte(`ms":9`), 1)))
		if got, err := b.Holds(ctx); !strings.Contains(fmt.Sprint(err), "hold a is damaged") || !slices.Equal(got, want[1:]) {
			t.Errorf("got %v, %v", got, err)
		}
		must(0, b.Release(ctx, "a"))
		if err := b.Release(ctx, "a"); !errors.Is(err, ErrNoHold) || len(must(b.Holds(ctx))) != 1 {
			t.Error(err)
		}
	})
}

func TestCovers(t *testing.T) {
	for _, c := range []struct {
		from, to uint64
		want     bool
	}{{1, 9, false}, {1, 10, true}, {15, 15, true}, {20, 30, true}, {21, 30, false}, {1, 0, true}, {21, 0, false}} {
		if (Hold{FromMS: c.from, ToMS: c.to}).Covers(10, 20) != c.want {
			t.Errorf("%v, for a use from 10 to 20", c)
		}
	}
}

func TestRoughBucket(t *testing.T) {
	t.Parallel()
	ctx, s3, s := t.Context(), startS3(t), newSegment("c/one", 4, 100_000)
	b := openMarked(t, s3.URL(), identityFile(t, must(age.GenerateX25519Identity())))
	s3.SetFaults(s3test.Faults{RefuseEvery: 3, CutEvery: 4})
	must(0, s.put(ctx, b))
	for i, ref := range s.refs {
		if !bytes.Equal(must(b.Get(ctx, ref)), s.stored(i)) {
			t.Errorf("block %d differs", i)
		}
	}
	must(0, b.Delete(ctx, "c/one"))
	if stats := b.Stats(); len(s3.Objects()) != 1 || stats.Failures != 0 || stats.PutBytes != uint64(len(s.content)) || s3.Counts().Gets <= int64(stats.Gets)+2 {
		t.Errorf("%v are left, with %+v and %+v", s3.Objects(), stats, s3.Counts())
	}
}
