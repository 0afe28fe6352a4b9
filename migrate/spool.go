package migrate

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"millrace/internal/durable"
)

// The files of a spool. The commands from the offset Start on are in "commands-Start".
const (
	stateFile    = "state.json"
	snapshotFile = "snapshot.rdb"
	endFile      = "end" // a cut-over asks the import to end
)

// state is how far an import has come.
type state struct {
	ID      string  `json:"id"`
	Source  string  `json:"source"` // its ID of replication; empty until the snapshot is on disk
	Cluster string  `json:"cluster"`
	Match   Pattern `json:"match"`
	Loaded  bool    `json:"loaded"` // the snapshot is in the target
	Start   int64   `json:"start"`
	Applied place   `json:"applied"`
	Counts  []Count `json:"counts"`
}

// spool is a directory between the source and the target. The source never waits for the target, so it need not keep
// commands in its memory. An import that is started again goes on from there.
type spool struct {
	dir  string
	lock *os.File

	mu       sync.Mutex
	state    state    // guarded by mu, as all below
	commands *os.File // nil until the snapshot is on disk
	received int64    // the offset at the end of commands
}

var errSpoolInUse = errors.New("another import uses the spool")

func openSpool(dir string) (s *spool, err error) {
	s = &spool{dir: dir}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	if s.lock, err = os.Open(dir); err != nil {
		return nil, err
	}
	if syscall.Flock(int(s.lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil {
		err = errSpoolInUse
	} else if s.state, err = readState(dir); s.state.Source != "" {
		err = s.openCommands(0)
	}
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// readState returns the state of a spool, which is zero for a new one.
func readState(dir string) (st state, err error) {
	b, err := os.ReadFile(filepath.Join(dir, stateFile))
	if errors.Is(err, fs.ErrNotExist) {
		return st, nil
	}
	err = cmp.Or(err, json.Unmarshal(b, &st))
	return st, err
}

func (s *spool) close() {
	s.commands.Close()
	s.lock.Close()
}

func (s *spool) path(name string) string { return filepath.Join(s.dir, name) }

func (s *spool) openCommands(flag int) (err error) {
	if s.commands, err = os.OpenFile(s.path(fmt.Sprint("commands-", s.state.Start)), os.O_RDWR|os.O_CREATE|os.O_APPEND|flag, 0o600); err != nil {
		return err
	}
	size, err := s.commands.Seek(0, io.SeekEnd)
	s.received = s.state.Start + size
	return err
}

func (s *spool) look() (st state, received int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state, s.received
}

// shedBytes is the size above which a file of commands is replaced by one with only those that are not applied.
const shedBytes = 64 << 20

// update changes the state, and saves it.
func (s *spool) update(change func(*state)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.state)
	old, done, left := s.commands, s.state.Applied.Offset-s.state.Start, s.received-s.state.Applied.Offset
	if old == nil || done > shedBytes && left < roundBytes {
		s.state.Start = s.state.Applied.Offset
		if err := s.openCommands(os.O_TRUNC); err != nil {
			return err
		}
	}
	replaced := old != nil && old != s.commands
	if replaced {
		defer old.Close()
		if _, err := io.Copy(s.commands, io.NewSectionReader(old, done, left)); err != nil {
			return err
		}
		s.received += left
	}
	if err := s.commands.Sync(); err != nil {
		return err
	}
	err := durable.Write(s.path(stateFile), func(w io.Writer) error { return json.NewEncoder(w).Encode(s.state) })
	if err == nil && replaced {
		err = os.Remove(old.Name())
	}
	return err
}

// Write appends bytes from the source.
func (s *spool) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n, err := s.commands.Write(b)
	s.received += int64(n)
	return n, err
}

// unapplied returns up to most bytes that have not been applied.
func (s *spool) unapplied(most int64) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := make([]byte, min(most, max(s.received-s.state.Applied.Offset, 0)))
	_, err := s.commands.ReadAt(b, s.state.Applied.Offset-s.state.Start)
	return b, err
}
