package node

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"
	"golang.org/x/sync/errgroup"

	"millrace/node/datadir"
	"millrace/raftlog"
)

// dirImage is the files of a data directory, by their paths in it.
type dirImage map[string][]byte

// readImage returns the files below dir, but for the locks, which every start creates.
func readImage(t *testing.T, dir string) dirImage {
	t.Helper()
	im := dirImage{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && d.Name() != datadir.LockFile {
			im[path], err = os.ReadFile(filepath.Join(dir, path))
		}
		if errors.Is(err, fs.ErrNotExist) { // a running node has removed it
			return nil
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return im
}

func (im dirImage) equal(o dirImage) bool { return maps.EqualFunc(im, o, bytes.Equal) }

// config writes the files to a new directory, and returns the configuration of a node on it.
func (im dirImage) config(t *testing.T) Config {
	t.Helper()
	c := testConfig(t.TempDir())
	c.LogRecords, c.BallastBytes = 100, 0
	for path, b := range im {
		path = filepath.Join(c.DataDir, path)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, b, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

// kinds returns the paths by their kind, which is the path without its numbers. Each list is sorted.
func (im dirImage) kinds() map[string][]string {
	kinds, digits := map[string][]string{}, regexp.MustCompile(`\d+`)
	for _, path := range slices.Sorted(maps.Keys(im)) {
		kind := digits.ReplaceAllString(path, "N")
		kinds[kind] = append(kinds[kind], path)
	}
	return kinds
}

func (im dirImage) newestSegment() string { return slices.Max(im.kinds()["raftlog/N.seg"]) }

// The images have imageEntries entries in the stream s. Those up to flushedEntries are in the state of both.
const (
	flushedEntries = 240
	imageEntries   = 250
)

// imageValue returns the value of entry i. Every other one is large enough for a blob file.
func imageValue(i int) string { return strings.Repeat(fmt.Sprint(i, "."), 1+i%2*300) }

// usedDirectory returns the files of a single node in its third run, as a kill leaves them and after a stop. Its log was truncated.
func usedDirectory(t *testing.T) (killed, stopped dirImage) {
	c, next := dirImage{}.config(t), 1
	for _, last := range []int{flushedEntries - 10, flushedEntries, imageEntries} {
		r := runNode(t, c)
		s := dial(t, r.members.Addrs.Client)
		for ; next <= last; next++ {
			s.send(fmt.Sprintf("XADD s %d-1 v %s", next, imageValue(next)))
			if got := s.line(); got[0] != '$' {
				t.Fatal(got)
			}
			s.line()
		}
		for deadline := time.Now().Add(startTimeout); ; time.Sleep(10 * time.Millisecond) {
			first, _ := r.disks.log.Store(1).FirstIndex()
			if killed = readImage(t, c.DataDir); first > 1 && killed.equal(readImage(t, c.DataDir)) {
				break
			}
			if time.Now().After(deadline) {
				t.Fatal("the log is not truncated, or the files keep changing")
			}
		}
		if err := r.end(t); err != nil {
			t.Fatal(err)
		}
	}
	return killed, readImage(t, c.DataDir)
}

// servedEntries runs a node, checks the entries of s, and returns their number.
func servedEntries(t *testing.T, n *Node) (entries int) {
	t.Helper()
	r := runOpened(t, n)
	s := dial(t, r.members.Addrs.Client)
	s.send("XRANGE s - +")
	if _, err := fmt.Sscanf(s.line(), "*%d", &entries); err != nil {
		t.Fatal(err)
	}
	for i := 1; i <= entries; i++ {
		for range 7 {
			s.line()
		}
		if got := s.line(); got != imageValue(i) {
			t.Fatalf("entry %d is %.40q", i, got)
		}
	}
	if err := r.end(t); err != nil {
		t.Error(err)
	}
	return entries
}

// wantRefusal checks that err, the result of a start on im, has exit code 12, and that the start has changed no file.
func wantRefusal(t *testing.T, im dirImage, c Config, err error) {
	t.Helper()
	if ExitCode(err) != 12 {
		t.Errorf("exit code %d: %v", ExitCode(err), err)
	}
	if !im.equal(readImage(t, c.DataDir)) {
		t.Errorf("files were changed before: %v", err)
	}
}

// fileDamages change the bytes of a file; nil removes it. used is the length without the zeros at the end.
var fileDamages = map[string]func(b []byte, used int) []byte{
	"removed":              func([]byte, int) []byte { return nil },
	"emptied":              func(b []byte, _ int) []byte { return b[:0] },
	"cut in half":          func(b []byte, used int) []byte { return b[:used/2] },
	"cut near its end":     func(b []byte, used int) []byte { return b[:max(0, used-50)] },
	"flipped at first":     func(b []byte, _ int) []byte { return flipped(b, 0) },
	"flipped halfway":      func(b []byte, used int) []byte { return flipped(b, used/2) },
	"flipped near its end": func(b []byte, used int) []byte { return flipped(b, max(0, used-20)) },
}

func flipped(b []byte, at int) []byte {
	if b = slices.Clone(b); at < len(b) {
		b[at] ^= 1
	}
	return b
}

// TestDamagedDirectory damages the newest file of each kind in each way, and with TEST_LONG every file. The node
// serves all its data, or exits with 12 and has changed no file.
func TestDamagedDirectory(t *testing.T) {
	killed, stopped := usedDirectory(t)
	var starts errgroup.Group
	starts.SetLimit(16) // more than there are processors, because a start mostly waits for its elections
	defer starts.Wait()
	for end, intact := range map[string]dirImage{"killed": killed, "stopped": stopped} {
		kinds := intact.kinds()
		for _, kind := range []string{"raftlog/N.seg", "raftlog/N.log", "raftlog/N.sst", "state/N.sst", "state/N.blob"} {
			if kinds[kind] == nil {
				t.Fatalf("%s: no %s among %v", end, kind, kinds)
			}
		}
		for _, paths := range kinds {
			if os.Getenv("TEST_LONG") == "" {
				paths = paths[len(paths)-1:]
			}
			for _, path := range paths {
				for name, damage := range fileDamages {
					im := maps.Clone(intact)
					if im[path] = damage(im[path], len(bytes.TrimRight(im[path], "\x00"))); im[path] == nil {
						delete(im, path)
					}
					if !im.equal(intact) {
						starts.Go(func() error {
							t.Run(end+"/"+path+"/"+name, func(t *testing.T) { servesOrRefuses(t, im) })
							return nil
						})
					}
				}
			}
		}
	}
}

func servesOrRefuses(t *testing.T, im dirImage) {
	c := im.config(t)
	n, err := Open(c)
	if err != nil {
		wantRefusal(t, im, c, err)
	} else if got := servedEntries(t, n); got != imageEntries {
		t.Errorf("%d of %d entries are served", got, imageEntries)
	}
}

// TestShortLog cuts the newest segment within the entries of the last run.
func TestShortLog(t *testing.T) {
	killed, stopped := usedDirectory(t)
	for end, im := range map[string]dirImage{"killed": killed, "stopped": stopped} {
		path := im.newestSegment()
		im[path] = im[path][:bytes.Index(im[path], []byte(imageValue(flushedEntries+5)))]
		t.Run(end+"/alone", func(t *testing.T) {
			t.Parallel()
			c := im.config(t)
			_, err := Open(c)
			wantRefusal(t, im, c, err)
			accept := filepath.Join(c.DataDir, datadir.AcceptLossFile)
			if !strings.Contains(fmt.Sprint(err), accept) {
				t.Errorf("no way to go on: %v", err)
			}
			if err := os.WriteFile(accept, nil, 0o600); err != nil {
				t.Fatal(err)
			}
			for start := range 2 {
				n, err := Open(c)
				if err != nil {
					t.Fatal(err)
				}
				if _, err := os.Stat(accept); err == nil || (n.disks.lost != nil) != (start == 0) {
					t.Errorf("start %d: %s: %v; lost: %v", start, accept, err, n.disks.lost)
				}
				// The state of the stopped node has what the log has lost.
				if got := servedEntries(t, n); got < flushedEntries+4 || end == "stopped" && got != imageEntries {
					t.Errorf("start %d: %d entries", start, got)
				}
			}
		})
		t.Run(end+"/with another voter", func(t *testing.T) {
			dir := im.config(t).DataDir
			id, err := datadir.ReadIdentity(dir)
			if err != nil {
				t.Fatal(err)
			}
			addVoter(t, dir, id.NodeID)
			if c, err := checkDirectory(vfs.Default, dir, id, nil); err != nil || c.lost == nil {
				t.Errorf("error: %v; lost: %v", err, c.lost)
			}
		})
	}
}

// addVoter gives each shard in dir a second voter, through its marker.
func addVoter(t *testing.T, dir, self string) {
	db, err := raftlog.Open(filepath.Join(dir, datadir.RaftlogDir), raftlog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	for id := range uint32(2) {
		m, _, _ := db.Store(id).Marker()
		m.ConfigurationIndex, m.Configuration.Servers = 1000, []raft.Server{{ID: raft.ServerID(self)}, {ID: "other"}}
		if err := db.Store(id).PutMarker(m); err != nil {
			t.Fatal(err)
		}
	}
}

// TestDamagedRetirement checks that a damaged mark removes no keys.
func TestDamagedRetirement(t *testing.T) {
	c := dirImage{}.config(t)
	if err := runNode(t, c).end(t); err != nil {
		t.Fatal(err)
	}
	im := readImage(t, c.DataDir)
	for _, mark := range []string{"", `{"shard":1,"first_sl`, `{"shard":1,"first_slot":0,"last_slot":16393}`} {
		im[datadir.RetirePrefix+"1"] = []byte(mark)
		c := im.config(t)
		_, err := Open(c)
		wantRefusal(t, im, c, err)
	}
}
