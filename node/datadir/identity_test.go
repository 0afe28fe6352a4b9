package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/node/placement"
)

// TestIdentityStays shows that the first use of a directory creates an identity, and that it
// stays the same afterwards.
func TestIdentityStays(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b")
	if err := prepare(dir); err != nil {
		t.Fatal(err)
	}
	id, err := loadIdentity(dir)
	if err != nil {
		t.Fatal(err)
	}
	if !placement.ValidID(id.NodeID) || id.ClusterID != "" || id.Format != level.Served.Min {
		t.Errorf("%+v", id)
	}
	id.ClusterID = RandomID()
	if err := id.Save(dir); err != nil {
		t.Fatal(err)
	}
	if err := prepare(dir); err != nil {
		t.Fatal(err)
	}
	if again, err := loadIdentity(dir); again != id || err != nil {
		t.Errorf("%+v, %v, want %+v", again, err, id)
	}
	other, err := loadIdentity(t.TempDir())
	if err != nil || other.NodeID == id.NodeID {
		t.Errorf("two directories have the same node ID: %v, %v", other, err)
	}
}

func TestLoadIdentityRefuses(t *testing.T) {
	const id = "0123456789abcdef0123456789abcdef01234567"
	for _, tc := range []struct {
		content string
		want    error
	}{
		{`{"format":99,"node_id":"` + id + `"}`, level.ErrMisfit},
		{`{"format":0,"node_id":"` + id + `"}`, ErrIdentity},
		{`{"node_id":"` + id + `"}`, ErrIdentity},
		{`{"format":1}`, ErrIdentity},
		{`{"format":1,"node_id":"` + strings.ToUpper(id) + `"}`, ErrIdentity},
		{`{"format":1,"node_id":"` + id[1:] + `"}`, ErrIdentity},
		{`{"format":1,"node_id":"` + id + `","cluster_id":"x"}`, ErrIdentity},
		{`{"format":1,"node_id":"` + id + `","sum":"00000000"}`, ErrIdentity},
		{`{"format":99,"node_id":"` + id + `","sum":"` + Identity{Format: 99, NodeID: id}.sum() + `"}`, level.ErrMisfit},
		{`{"format":99,"node_id":"` + id + `","sum":"` + Identity{Format: 1, NodeID: id}.sum() + `"}`, ErrIdentity},
		{`{"format":1,"node_id":"` + id + `","sum":"81ccbc88"}`, errLevelOne},
		{`{"format":1,"node_id":"` + id + `","sum":"` + Identity{Format: 2, NodeID: id}.sum() + `"}`, ErrIdentity},
		{`{"format":1,"node_id":"` + id, ErrIdentity},
		{``, ErrIdentity},
		{"\x00\x00\x00", ErrIdentity},
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, IdentityFile), []byte(tc.content), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := loadIdentity(dir)
		if !errors.Is(err, tc.want) || !strings.Contains(err.Error(), dir) {
			t.Errorf("%q: %v, want %v", tc.content, err, tc.want)
		}
	}
}

// TestIdentityFlipped flips each bit of the file. The result is refused, or is the same
// identity.
func TestIdentityFlipped(t *testing.T) {
	dir := t.TempDir()
	id := Identity{Format: level.Served.Min, NodeID: RandomID(), ClusterID: RandomID()}
	if err := id.Save(dir); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, IdentityFile)
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 8 * len(b) {
		b[i/8] ^= 1 << (i % 8)
		got, err := parseIdentity(path, b)
		if err != nil && !errors.Is(err, ErrIdentity) || err == nil && got != id {
			t.Errorf("bit %d of byte %d: %+v, %v", i%8, i/8, got, err)
		}
		b[i/8] ^= 1 << (i % 8)
	}
}

func TestPrepare(t *testing.T) {
	for _, tc := range []struct {
		holds []string
		want  error
	}{
		{nil, nil},
		{[]string{"lost+found"}, nil},
		{[]string{LockFile, IdentityFile + ".new"}, nil}, // an interrupted first start
		{[]string{IdentityFile, StateDir, "anything"}, nil},
		{[]string{"anything"}, ErrForeign},
		{[]string{LockFile, "anything"}, ErrForeign},
		{[]string{"anything", RaftlogDir}, ErrIdentity},
		{[]string{StateDir}, ErrIdentity},
	} {
		dir := t.TempDir()
		for _, name := range tc.holds {
			if err := os.Mkdir(filepath.Join(dir, name), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		if err := prepare(dir); !errors.Is(err, tc.want) {
			t.Errorf("%v: %v, want %v", tc.holds, err, tc.want)
		}
		if left, _ := os.ReadDir(dir); len(left) != len(tc.holds) {
			t.Errorf("%v: the directory holds %v now", tc.holds, left)
		}
	}
}

func TestRemoveFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := RemoveFile(path); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("after the removal: %v", err)
	}
}

// TestLevelNeverFalls gives a node the map from before an upgrade, as a crash does. The directory stays closed to the old version.
func TestLevelNeverFalls(t *testing.T) {
	path := t.TempDir()
	d, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	cluster := RandomID()
	for _, l := range []uint8{level.Served.Min, level.Served.Max, level.Served.Min} {
		if err := d.Adopt(&placement.Map{ClusterID: cluster, Level: l}, func(uint8) error { return nil }); err != nil {
			t.Fatal(err)
		}
	}
	if id, err := ReadIdentity(path); err != nil || id.Format != level.Served.Max {
		t.Errorf("%+v, %v", id, err)
	}
	if err := d.Adopt(&placement.Map{ClusterID: RandomID()}, nil); !errors.Is(err, ErrOtherCluster) {
		t.Errorf("the map of another cluster: %v", err)
	}
}
