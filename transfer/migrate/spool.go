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
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"millrace/internal/base/durable"
)

// The files of a spool.
const (
	stateFile      = "state.json"
	snapshotFile   = "snapshot.rdb"
	commandsPrefix = "commands-" // and the offset at which the file begins
	endFile        = "end"       // a cut-over asks the import to end
)

// spoolFormat must rise whenever a value or a command that was imported gives other steps. Position keys hold the numbers of
// steps, so an import that went on with other steps would skip or repeat some. Version 0.1.0 has format 0.
//
// It need not rise for a command that was left out, as SUNIONSTORE and PFADD were by version 1.0.0. The steps of all other
// commands keep their numbers. If the earlier version has died in a round with such a command, its key may miss it, as it would
// have with that version, and the cut-over copies the key again.
const spoolFormat = 2

// spoolFormatAll is the format of a spool for all databases. Version 1.0.0 refuses it, because it would follow only one of them.
const spoolFormatAll = 3

var errOtherFormat = errors.New("another version of millrace has begun the import of this spool: finish it with that version, or begin anew")

// state is how far an import has come.
type state struct {
	Format   int        `json:"format"`
	ID       string     `json:"id"`     // of the import, in the names of its position keys
	Source   string     `json:"source"` // its ID of replication; empty until the snapshot is on disk
	Cluster  string     `json:"target"` // the ID of the target; 0.1.0 has another name for it, and so refuses this format
	Match    Pattern    `json:"match"`
	Database uint64     `json:"database"` // of the source
	Loading  checkpoint `json:"loading"`
	Loaded   bool       `json:"loaded"` // the snapshot is in the target
	Start    int64      `json:"start"`  // the offset at which the file of commands begins
	Applied  place      `json:"applied"`
	Counts   []Count    `json:"counts"`

	Routes   []route     `json:"routes,omitempty"` // nil unless the import takes all databases
	Renumber Renumbering `json:"renumber,omitempty"`
}

func (st *state) format() int {
	if st.Routes != nil {
		return spoolFormatAll
	}
	return spoolFormat
}

// spool is a directory between the source and the target. The source never waits for the target, so it need not keep
// commands in its memory. An import that is started again goes on from there.
type spool struct {
	dir  string
	lock *os.File
	// snapshotBytes counts the bytes of the snapshot while it arrives.
	snapshotBytes atomic.Int64

	mu       sync.Mutex
	state    state    // guarded by mu, as all below
	commands *os.File // nil until the snapshot is on disk
	received int64    // the offset at the end of commands
}

var errSpoolInUse = errors.New("another import uses the spool")

// openSpool opens or makes a spool, and locks it until close.
func openSpool(dir string) (*spool, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	lock, err := lockDir(dir, syscall.LOCK_EX)
	if err != nil {
		return nil, err
	}
	s := &spool{dir: dir, lock: lock}
	s.state, err = readState(dir)
	if err == nil && s.state.Source != "" {
		err = s.openCommands(0)
	}
	if err == nil {
		err = s.removeLeftovers()
	}
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// lockDir locks a directory until the file is closed. how is LOCK_EX or LOCK_SH.
func lockDir(dir string, how int) (*os.File, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if syscall.Flock(int(f.Fd()), how|syscall.LOCK_NB) != nil {
		f.Close()
		return nil, errSpoolInUse
	}
	return f, nil
}

// running reports whether an import uses the spool in dir.
func running(dir string) bool {
	lock, err := lockDir(dir, syscall.LOCK_SH)
	if err == nil {
		lock.Close()
	}
	return errors.Is(err, errSpoolInUse)
}

// removeLeftovers deletes the files that an import which died has left behind. Half a snapshot may have gigabytes.
func (s *spool) removeLeftovers() error {
	entries, err := os.ReadDir(s.dir)
	for _, e := range entries {
		name := e.Name()
		half := strings.HasSuffix(name, ".part") && (strings.HasPrefix(name, snapshotFile) || strings.HasPrefix(name, stateFile))
		replaced := strings.HasPrefix(name, commandsPrefix) && name != s.commandsFile()
		if half || replaced || name == snapshotFile && s.state.Loaded {
			err = cmp.Or(err, os.Remove(s.path(name)))
		}
	}
	return err
}

// readState returns the state of a spool, which is zero for a new one.
func readState(dir string) (st state, err error) {
	b, err := os.ReadFile(filepath.Join(dir, stateFile))
	if errors.Is(err, fs.ErrNotExist) {
		return st, nil
	}
	if err = cmp.Or(err, json.Unmarshal(b, &st)); err == nil && st.Format != st.format() {
		err = errOtherFormat
	}
	return st, err
}

func (s *spool) close() {
	s.commands.Close()
	s.lock.Close()
}

func (s *spool) path(name string) string { return filepath.Join(s.dir, name) }

func (s *spool) commandsFile() string { return fmt.Sprint(commandsPrefix, s.state.Start) }

// openCommands opens the file of commands that begins at state.Start, with flag in addition.
func (s *spool) openCommands(flag int) (err error) {
	if s.commands, err = os.OpenFile(s.path(s.commandsFile()), os.O_RDWR|os.O_CREATE|os.O_APPEND|flag, 0o600); err != nil {
		return err
	}
	size, err := s.commands.Seek(0, io.SeekEnd)
	s.received = s.state.Start + size
	return err
}

// writeSnapshot stores the snapshot that fill writes, whole or not at all.
func (s *spool) writeSnapshot(fill func(io.Writer) error) error {
	s.snapshotBytes.Store(0)
	return durable.Write(s.path(snapshotFile), func(w io.Writer) error {
		return fill(countingWriter{w: w, bytes: &s.snapshotBytes})
	})
}

type countingWriter struct {
	w     io.Writer
	bytes *atomic.Int64
}

func (c countingWriter) Write(b []byte) (int, error) {
	c.bytes.Add(int64(len(b)))
	return c.w.Write(b)
}

// look returns the state, and the offset up to which commands have been received.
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
	applied := s.state.Applied.Offset
	switch {
	case s.commands == nil: // the snapshot has just arrived
		s.state.Start = applied
		if err := s.openCommands(os.O_TRUNC); err != nil {
			return err
		}
	case applied-s.state.Start > shedBytes && s.received-applied < roundBytes:
		return s.shed()
	}
	return s.save()
}

// shed moves the commands that are not applied to a new file. The old one is valid until the state is saved.
func (s *spool) shed() error {
	old := s.commands
	defer old.Close()
	applied := s.state.Applied.Offset
	rest := io.NewSectionReader(old, applied-s.state.Start, s.received-applied)
	s.state.Start = applied
	if err := s.openCommands(os.O_TRUNC); err != nil {
		return err
	}
	n, err := io.Copy(s.commands, rest)
	s.received += n
	if err != nil {
		return err
	}
	if err := s.save(); err != nil {
		return err
	}
	return os.Remove(old.Name())
}

// save makes the commands durable, and then the state, which refers to them.
func (s *spool) save() error {
	if err := s.commands.Sync(); err != nil {
		return err
	}
	s.state.Format = s.state.format()
	return durable.Write(s.path(stateFile), func(w io.Writer) error { return json.NewEncoder(w).Encode(s.state) })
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
