package router

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/base/account"
	"millrace/internal/base/throttle"
	"millrace/internal/base/wake"
	"millrace/router/internal/intake"
)

const (
	// preAuthTotal is how much the clients that have yet to log in may hold together. Beyond it, one
	// that would hold more than preAuthShare is closed. A log-in takes a few hundred bytes.
	preAuthTotal = 2 << 20
	preAuthShare = 4 << 10
	// requestBytes is the approximate memory of a request without its arguments, and wordBytes that
	// of an argument without its bytes.
	requestBytes = 576
	wordBytes    = 24
)

// memoryOf returns the approximate memory of a request with the arguments of a command.
func memoryOf(argv [][]byte) int { return requestBytes + len(argv)*wordBytes + words(argv) }

// A budget bounds the memory that a node holds for all its clients. Each connection reports its
// usage to the node's account (package account). Any goroutine may use a budget.
//
// While the account is busy, a connection that holds more than sizes.Large gets nothing more
// read, until it has taken replies. Beyond the limit, the client that holds the most is closed,
// then the next, until the rest fits. For example, with a limit of 128 MiB and forty clients that
// ask for 50 MiB each and read nothing, two are served and the others are closed.
type budget struct {
	*shared
	account      *account.Account
	large        *throttle.Throttle // see large.go
	intake       *intake.Intake
	clients      func() []*conn
	preAuthBytes atomic.Int64 // held by the clients that have yet to log in
	over         wake.Signal  // asks the sweeper to call evict
	evicting     sync.Mutex   // held while clients are chosen and closed
}

// evict closes the clients that hold the most, until the account is within its limit.
// Clients that have yet to authenticate come first, and those that said CLIENT NO-EVICT ON last.
func (b *budget) evict() {
	b.evicting.Lock()
	defer b.evicting.Unlock()
	if !b.account.Over() {
		return
	}
	type holder struct {
		c           *conn
		bytes, rank int
	}
	var all []holder
	for _, c := range b.clients() {
		if m, _ := c.pipe.usage(); m.held() >= account.Step {
			all = append(all, holder{c, m.held(), m.rank()})
		}
	}
	slices.SortFunc(all, func(a, b holder) int {
		return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(b.bytes, a.bytes))
	})
	for _, h := range all {
		if !b.account.Over() {
			return
		}
		if h.c.pipe.kill() {
			b.stats.evicted.Add(1)
			b.log.Warn("client closed: it holds the most memory, and the clients of this node hold more than they may",
				"client", h.c.sock.Addr, "name", h.c.session.clientName(), "bytes", h.bytes, "limit", b.account.Limit())
		}
	}
}

// memUsage is the memory that the node holds for one connection. It takes no lock and never waits; the
// mutex of the connection's pipeline guards all fields but budget, which does not change.
type memUsage struct {
	budget *budget

	readBytes int // of commands that are being read
	inBytes   int // of the requests in the pipeline
	outBytes  int // of replies not yet taken by the client
	keptBytes int // of the commands queued by MULTI, and of the watched keys
	gathered  int // of replies that a serial request has so far

	helpedBytes     int // of the earlier transactions that an EXEC has loaded to deliver them
	subscribedBytes int // of the subscriptions; the hub bounds them, so they are not held
	spooledBytes    int // of input that waits in the spool

	preAuth     bool  // the client has yet to log in
	noEvict     bool  // CLIENT NO-EVICT ON
	released    bool  // the connection is dead, so nothing counts
	behindSince int64 // when outBytes was first seen above the soft output limit; zero: it is not

	share        account.Share // as reported to budget.account
	preAuthBytes int           // as reported to budget.preAuthBytes
}

// held returns the sum of the bytes.
func (m *memUsage) held() int {
	if m.released {
		return 0
	}
	return m.readBytes + m.inBytes + m.outBytes + m.keptBytes + m.gathered + m.helpedBytes + m.spooledBytes
}

// report tells the budget what the connection holds by now.
func (m *memUsage) report() {
	held := m.held()
	if m.share.Set(m.budget.account, held) {
		m.budget.over.Send()
	}
	if !m.preAuth {
		held = 0
	}
	if held != m.preAuthBytes {
		m.budget.preAuthBytes.Add(int64(held - m.preAuthBytes))
		m.preAuthBytes = held
	}
}

// rank orders connections for eviction: those with a lower rank are closed first.
func (m *memUsage) rank() int {
	switch {
	case m.preAuth:
		return 0
	case m.noEvict:
		return 2
	}
	return 1
}

// noteBehind notes whether the client is behind by the soft output limit at now, and reports whether it has
// been for too long. A reply counts until the client has taken all of it.
func (m *memUsage) noteBehind(now int64) (tooLong bool) {
	class := normalClients
	if m.subscribedBytes > 0 {
		class = pubsubClients
	}
	l := m.budget.settings.output[class].Load()
	switch {
	case l.soft == 0, m.released, int64(m.outBytes) < max(l.soft, leastOutput):
		m.behindSince = 0
	case m.behindSince == 0:
		m.behindSince = now
	default:
		return now-m.behindSince > l.seconds*int64(time.Second)
	}
	return false
}
