package format

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
)

// snapshotOf returns a snapshot with these tables, and their description. Its header lists files.
func snapshotOf(t testing.TB, files []SnapshotFile, tables ...string) ([]byte, []SnapshotFile) {
	var b bytes.Buffer
	w, err := NewSnapshotWriter(&b, &SnapshotHeader{Shard: 7, Files: files})
	for _, table := range tables {
		for part := range slices.Chunk([]byte(table), 3) {
			_, failed := w.Write(part)
			err = errors.Join(err, failed)
		}
		err = errors.Join(err, w.EndTable())
	}
	if err := errors.Join(err, w.End()); err != nil {
		t.Fatal(err)
	}
	return b.Bytes(), w.Files
}

func tablesOf(b []byte) (tables []string, files []SnapshotFile, err error) {
	r, err := NewSnapshotReader(bytes.NewReader(b))
	for more := err == nil; more; {
		if more, err = r.Next(); more {
			var table strings.Builder
			if _, err := io.Copy(&table, r); err != nil {
				return nil, nil, err
			}
			tables = append(tables, table.String())
		}
	}
	if err != nil {
		return nil, nil, err
	}
	return tables, r.Header.Files, nil
}

// Both kinds of snapshot read back, and no cut, flipped bit or further byte goes unnoticed.
func TestSnapshotRoundTrip(t *testing.T) {
	want := []string{"the first table", "2"}
	streamed, files := snapshotOf(t, nil, want...)
	listed, _ := snapshotOf(t, files, want...)
	for _, b := range [][]byte{streamed, listed} {
		if got, gotFiles, err := tablesOf(b); err != nil || !slices.Equal(got, want) || !slices.Equal(gotFiles, files) {
			t.Fatalf("%q, %v, %v", got, gotFiles, err)
		}
		damaged := [][]byte{append(slices.Clone(b), 0)}
		for i := range 8 * len(b) {
			flipped := slices.Clone(b)
			flipped[i/8] ^= 1 << (i % 8)
			damaged = append(damaged, flipped, b[:i/8])
		}
		for _, b := range damaged {
			if _, _, err := tablesOf(b); !errors.Is(err, ErrSnapshot) {
				t.Fatalf("%x: %v", b, err)
			}
		}
	}
}

func FuzzSnapshotReader(f *testing.F) {
	streamed, files := snapshotOf(f, nil, "one", "the other")
	listed, _ := snapshotOf(f, files, "one", "the other")
	f.Add(streamed)
	f.Add(listed)
	f.Fuzz(func(t *testing.T, b []byte) {
		if tables, files, err := tablesOf(b); err == nil {
			if _, want := snapshotOf(t, nil, tables...); !slices.Equal(files, want) {
				t.Fatalf("%q are described as %v", tables, files)
			}
		}
	})
}
