package node

import (
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"millrace/internal/base/account"
	"millrace/shard"
)

// limits divides the file descriptors and the memory for clients among the parts of a node.
type limits struct {
	memoryBytes int64
	files       descriptors
	account     *account.Account // of the memory for clients
	queued      *account.Account // of the memory of calls and replies for other nodes
	largeRate   atomic.Int64     // Config.LargeRate, until CONFIG SET changes it
	large       *shard.LargeReads
	largeCall   largeCallLock
}

func newLimits(cfg *Config) *limits {
	l := &limits{memoryBytes: cfg.MemoryBytes, account: account.New(cfg.MemoryBytes / clientShare), queued: account.New(cfg.MemoryBytes / peerShare)}
	l.largeRate.Store(cfg.LargeRate)
	l.large = shard.NewLargeReads(l.account, l.queued, &l.largeRate)
	return l
}

// largeCallLock lets one call at a time take much memory; see state.State.ShareLargeCalls.
type largeCallLock struct {
	mu       sync.Mutex
	released time.Time // guarded by mu
}

// Lock waits for the call before. If that has just ended, it collects its garbage, because otherwise both would be in the heap.
func (l *largeCallLock) Lock() {
	l.mu.Lock()
	if time.Since(l.released) < time.Second {
		runtime.GC()
	}
}

// Unlock lets the next call go on.
func (l *largeCallLock) Unlock() {
	l.released = time.Now()
	l.mu.Unlock()
}

// idleClientBytes is about the memory of a client that does nothing, with its sockets in the
// kernel.
const idleClientBytes = 32 << 10

// clientsAtOnce returns how many clients may be connected unless CONFIG SET maxclients says
// otherwise: 10,000, or fewer if there are fewer files, or if idle clients alone would fill the
// memory budget. With 64 MiB they are 2,048.
func (l *limits) clientsAtOnce() int {
	return int(min(10_000, int64(l.files.clients), l.memoryBytes/idleClientBytes))
}

// descriptors is how a process divides its file descriptors. Clients get what the rest
// leaves, so that no number of connections takes a descriptor from the disk or from the
// other nodes.
//
//	limit              200   1,024   4,096   65,536
//	fixed               64      64      64       64  listeners, WALs, manifests, snapshots
//	tables              25     128     512    2,000  sstables and blob files kept open, of both databases
//	peers               16      32     128      128  connections to other nodes, both ways
//	handshakes           8      32     128      128  of nodes that have proved nothing yet
//	http                 8      32     128      128
//	gossip               8      16      32       32  streams of other nodes
//	clients             71     720   3,104   63,056
type descriptors struct {
	tables, handshakes, http, gossip, clients int
}

// fixedDescriptors are for files and sockets whose number does not depend on the limit.
const fixedDescriptors = 64

// minDescriptors is the least limit with which a node starts.
const minDescriptors = 160

// divideDescriptors divides limit. It fails if the limit is too low to work with.
func divideDescriptors(limit int) (descriptors, error) {
	if limit < minDescriptors {
		return descriptors{}, fmt.Errorf("%w: the process may have %d files open, and needs %d: raise the limit (ulimit -n, LimitNOFILE=)",
			ErrConfig, limit, minDescriptors)
	}
	within := func(n, low, high int) int { return min(max(n, low), high) }
	d := descriptors{
		tables:     within(limit/8, 16, 2000),
		handshakes: within(limit/32, 8, 128),
		http:       within(limit/32, 8, 128),
		gossip:     within(limit/64, 8, 32),
	}
	peers := within(limit/32, 16, 128)
	d.clients = limit - fixedDescriptors - d.tables - peers - d.handshakes - d.http - d.gossip
	return d, nil
}

// descriptorLimit returns how many files the process may have open. Go has raised the soft
// limit to the hard one at the start of the process.
func descriptorLimit() (int, error) {
	var r syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &r); err != nil {
		return 0, fmt.Errorf("read the limit of open files: %w", err)
	}
	return int(min(r.Cur, 1<<20)), nil
}
