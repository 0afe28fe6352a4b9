// Package datadir owns the top of a node's data directory: its layout, its lock, the node's identity, and the marks of
// interrupted work. A running node and the tools for a stopped one both go through it, so they refuse the same directories.
//
// It never writes into a directory that holds the files of something else. The databases below the directory are
// opened by its callers.
package datadir

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"millrace/internal/base/durable"
	"millrace/internal/base/level"
	"millrace/node/placement"
	"millrace/raftlog/disk"
)

// The entries of a data directory.
const (
	IdentityFile = "node.json" // names the node that the directory belongs to
	LockFile     = "LOCK"      // locked by the process that uses the directory
	RaftlogDir   = "raftlog"   // the database of the Raft logs
	StateDir     = "state"     // the database of the keys
	StagingDir   = "staging"   // snapshots that are being sent or received
	// WitnessFile counts the starts of the node, and says how far its peers had come; see package witness.
	WitnessFile = "starts.json"
	// TrialDir holds a copy of the state on which records are tried. It is below the data directory,
	// because a container may have no other place to write to.
	TrialDir = "trial"
	// TierCacheDir holds blocks that were read from the bucket of tiered storage. Each start empties it.
	TierCacheDir = "tier-cache"
	// VacuumFile has the time at which the last vacuum of the setting vacuum-every began.
	VacuumFile = "vacuumed"
	// AcceptLossFile is made by the operator. It lets the next start go on although data is lost that no other node has.
	AcceptLossFile = "accept-loss"
)

// Marks of work that takes several steps. A mark is written before the first step and removed after the last.
const (
	// RetirePrefix begins the name of the mark of a replica that is being removed. A replica that has lost
	// some of its parts cannot be opened, so the next start repeats the removal.
	RetirePrefix = "retiring-"
	// RecoveryFile holds the recovery plan that is being applied. A node does not start meanwhile, because
	// one part of the directory may belong to the old cluster and another part to the new one.
	RecoveryFile = "recovery.json"
	// RestoreFile holds the identity during a restore, and becomes IdentityFile at its end. It tells the databases
	// of an interrupted restore, which may be deleted, from those of a node that has lost its identity.
	RestoreFile = IdentityFile + ".restore"
)

// Reasons to refuse a data directory.
var (
	// ErrOtherCluster means that the directory belongs to another cluster than the one to join.
	ErrOtherCluster = errors.New("the data directory belongs to another cluster")
	// ErrForeign means that the directory holds files that are not a node's.
	ErrForeign = errors.New("the data directory is not Millrace's")
	// ErrIdentity means that the directory is a node's, but its identity is lost or damaged.
	ErrIdentity = fmt.Errorf("the data directory does not say whose it is: %w", disk.ErrCorrupt)
	// ErrInUse means that another process uses the directory.
	ErrInUse = errors.New("the data directory is in use by another process")
	// ErrRecovering means that a recovery of the directory was begun and not finished.
	ErrRecovering = errors.New("a recovery was cut short in this directory: run millrace recover apply again")
	// ErrRestoring means that a restore into the directory has failed, or is under way.
	ErrRestoring = errors.New("a restore has not ended: run millrace backup restore again, or empty the directory to start without the backup")
	// errLevelOne means that the directory is intact, but of the one level that no upgrade leads on from.
	errLevelOne = fmt.Errorf("%w: the data directory is at level 1, which this version imports but does not serve: stop all nodes of the cluster, "+
		"start a new cluster on empty directories, and run millrace import --from dir:PATH[,PATH...] with the old ones", level.ErrMisfit)
)

// Dir is the locked data directory of a running node. It is safe for concurrent use.
type Dir struct {
	path string
	lock io.Closer

	mu sync.Mutex
	id Identity // guarded by mu
}

// Open locks the directory at path and reads its identity. A missing or empty directory becomes that of a new node.
func Open(path string) (*Dir, error) {
	if err := prepare(path); err != nil {
		return nil, err
	}
	lock, err := Lock(path)
	if err != nil {
		return nil, err
	}
	id, err := loadIdentity(path)
	if err == nil {
		err = checkStartable(path, id)
	}
	if err != nil {
		lock.Close()
		return nil, err
	}
	return &Dir{path: path, lock: lock, id: id}, nil
}

// checkStartable returns an error if this version does not serve the level of the cluster, or if a recovery is unfinished.
func checkStartable(dir string, id Identity) error {
	if id.ClusterID != "" {
		if err := level.Check("the cluster", id.Format, id.Release); err != nil {
			return fmt.Errorf("%s: %w", dir, err)
		}
	}
	if _, err := os.Stat(filepath.Join(dir, RecoveryFile)); err == nil {
		return fmt.Errorf("%s: %w", dir, ErrRecovering)
	}
	return nil
}

// Close releases the lock.
func (d *Dir) Close() error { return d.lock.Close() }

// Identity returns the identity as it is on disk.
func (d *Dir) Identity() Identity {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.id
}

// ClusterID returns the ID of the node's cluster, or "" while it has not joined one.
func (d *Dir) ClusterID() string { return d.Identity().ClusterID }

// Adopt makes the node a member of the cluster of m, and saves that with the cluster's feature level. Once a change is
// on disk, it calls raise with the level; raise must not use d. A node never changes from one cluster to another: Adopt
// then returns ErrOtherCluster.
func (d *Dir) Adopt(m *placement.Map, raise func(level uint8) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	id := d.id
	if id.ClusterID != "" && id.ClusterID != m.ClusterID {
		return fmt.Errorf("%w: the directory belongs to cluster %.8s, but the map to %.8s", ErrOtherCluster, id.ClusterID, m.ClusterID)
	}
	// After a crash the map may be from before an upgrade, while the directory has bytes of the new level.
	if id.ClusterID == "" || m.Level >= id.Format {
		id.ClusterID, id.Format, id.Release = m.ClusterID, m.Level, m.Release
	}
	if id == d.id {
		return nil
	}
	if err := id.Save(d.path); err != nil {
		return err
	}
	d.id = id
	return raise(id.Format)
}

// prepare creates dir, or checks that it is empty or a node's. A directory with other
// files in it was probably named by mistake, so prepare refuses it and writes nothing.
func prepare(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	files, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	foreign := ""
	for _, f := range files {
		switch f.Name() {
		case IdentityFile:
			return RefuseLevelOne(dir)
		case RestoreFile:
			return fmt.Errorf("%s: %w", dir, ErrRestoring)
		case RaftlogDir, StateDir:
			// The identity was written and synced before the databases were created.
			return fmt.Errorf("%s: %w: it holds %s, and no %s", dir, ErrIdentity, f.Name(), IdentityFile)
		case "lost+found", LockFile, IdentityFile + ".new":
		default:
			foreign = f.Name()
		}
	}
	if foreign != "" {
		return fmt.Errorf("%s: %w: it holds %s, and no %s", dir, ErrForeign, foreign, IdentityFile)
	}
	return nil
}

// RefuseLevelOne returns an error for a directory of level 1. It comes before the lock, which may be a new file.
func RefuseLevelOne(dir string) error {
	if _, err := ReadIdentity(dir); errors.Is(err, errLevelOne) {
		return err
	}
	return nil
}

// Lock locks dir against other processes until the result is closed. The system
// releases the lock when the process ends, so a killed process leaves no lock behind.
func Lock(dir string) (io.Closer, error) {
	f, err := os.OpenFile(filepath.Join(dir, LockFile), os.O_RDWR|os.O_CREATE|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		f.Close()
		if errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, fmt.Errorf("%s: %w", dir, ErrInUse)
		}
		return nil, fmt.Errorf("lock %s: %w", dir, err)
	}
	return lockedFile{f}, nil
}

type lockedFile struct{ file *os.File }

// Close unlocks the file before it closes it. A child process shares all open files between
// its fork and its exec, and would keep the lock of a file that is only closed.
func (l lockedFile) Close() error {
	return errors.Join(syscall.Flock(int(l.file.Fd()), syscall.LOCK_UN), l.file.Close())
}

// Marks returns the names of the files in dir that mark an interrupted removal of a replica
// or an interrupted recovery.
func Marks(dir string) ([]string, error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var out []string
	for _, f := range files {
		if ok, _ := filepath.Match(RetirePrefix+"*", f.Name()); ok || f.Name() == RecoveryFile {
			out = append(out, f.Name())
		}
	}
	return out, nil
}

// RemoveFile removes the file at path, and returns once a crash cannot bring it back.
func RemoveFile(path string) error {
	if err := os.Remove(path); err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(path))
}
