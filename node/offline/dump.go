package offline

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"millrace/node/datadir"
	"millrace/node/placement"
	"millrace/raftlog"
	"millrace/raftlog/disk"
	"millrace/shard"
	"millrace/state"
)

// DumpOptions selects the parts of a data directory that Dump prints.
type DumpOptions struct {
	Log   bool // Raft logs, votes and snapshot markers
	State bool // streams, groups, pending entries, the cluster map
	// Limit is the most lines printed of each part; zero means all.
	Limit int
	// Progress, if set, is called now and then with the number of lines printed of the
	// present part.
	Progress func(lines int)
}

// progressEvery is the number of lines or keys between two reports of progress.
const progressEvery = 50_000

// errDumpLimit ends a part after Limit lines.
var errDumpLimit = errors.New("limit reached")

// Dump prints the data directory of a node that is not running. It changes nothing.
func Dump(dir string, w io.Writer, o DumpOptions) error {
	b, err := os.ReadFile(filepath.Join(dir, datadir.IdentityFile))
	if err != nil {
		return cmp.Or(RefuseRestoring(dir), fmt.Errorf("data directory: %w", err))
	}
	if err := datadir.RefuseLevelOne(dir); err != nil {
		return err
	}
	lock, err := datadir.Lock(dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	out := bufio.NewWriter(w)
	fmt.Fprintf(out, "# %s\n%s", datadir.IdentityFile, b)
	lines := 0
	line := func(text string) error {
		if o.Limit > 0 && lines >= o.Limit {
			return errDumpLimit
		}
		lines++
		if o.Progress != nil && lines%progressEvery == 0 {
			o.Progress(lines)
		}
		_, err := out.WriteString(text + "\n")
		return err
	}
	if o.Log {
		fmt.Fprintf(out, "# %s\n", datadir.RaftlogDir)
		err = dumpPart(dumpLog, dir, line)
	}
	if lines = 0; o.State && (err == nil || errors.Is(err, errDumpLimit)) {
		fmt.Fprintf(out, "# %s\n", datadir.StateDir)
		err = dumpPart(dumpState, dir, line)
	}
	if errors.Is(err, errDumpLimit) {
		fmt.Fprintln(out, "# … and more")
		err = nil
	}
	if id, idErr := datadir.ReadIdentity(dir); errors.Is(err, disk.ErrMissing) && idErr == nil && id.ClusterID == "" {
		fmt.Fprintln(out, "# none, because the node has never been in a cluster")
		err = nil
	}
	return errors.Join(err, out.Flush())
}

// dumpPart runs part, and returns a failure of its database as an error. It then leaves the goroutine of
// part behind, because fatal must not return, and line is not called again.
func dumpPart(part func(string, func(disk.Class, error), func(string) error) error, dir string, line func(string) error) error {
	var printing sync.Mutex
	done := make(chan error, 1)
	fatal := func(class disk.Class, err error) {
		printing.Lock() // for ever
		done <- &datadir.DiskError{Class: class, Err: err}
		select {}
	}
	go func() {
		done <- part(dir, fatal, func(text string) error {
			printing.Lock()
			defer printing.Unlock()
			return line(text)
		})
	}()
	return <-done
}

// dumpLog passes every line about the Raft logs to line, until line returns an error.
func dumpLog(dir string, fatal func(disk.Class, error), line func(string) error) error {
	db, err := raftlog.OpenReadOnly(filepath.Join(dir, datadir.RaftlogDir), raftlog.Options{RenderCommand: shard.PrintRecord, Fatal: fatal})
	if err != nil {
		return datadir.Classify(err)
	}
	defer db.Close()
	var failed error
	err = db.Dump(func(id uint32, kind, text string) bool {
		failed = line(fmt.Sprintf("shard %d %s %s", id, kind, text))
		return failed == nil
	})
	return errors.Join(failed, err)
}

// dumpState passes every line about the state to line, until line returns an error.
func dumpState(dir string, fatal func(disk.Class, error), line func(string) error) (err error) {
	db, err := disk.Open(filepath.Join(dir, datadir.StateDir), disk.Options{Name: "state", ReadOnly: true, Fatal: fatal})
	if err != nil {
		return datadir.Classify(err)
	}
	defer db.Close()
	it, err := db.NewIter(&pebble.IterOptions{})
	if err != nil {
		return err
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		if err := line(printState(it.Key(), it.Value())); err != nil {
			return err
		}
	}
	return it.Error()
}

// printState returns a readable line for one key and value of the state.
func printState(key, value []byte) string {
	if string(key) == string(placement.MapKey()) {
		m, err := placement.DecodeMap(value)
		if err != nil {
			return fmt.Sprintf("map: %v", err)
		}
		return "map " + m.String()
	}
	if placement.IsClaimsKey(key) {
		c, err := placement.DecodeClaims(value)
		if err != nil {
			return fmt.Sprintf("claims: %v", err)
		}
		return fmt.Sprintf("claims latest=%q previous=%q", c.Latest, c.Previous)
	}
	if text, ok := shard.PrintSystem(key, value); ok {
		return text
	}
	return state.PrintRecord(key, value)
}
