// Package traffic counts the commands and bytes of a node's clients, for each connection and for each user.
//
// It is not on the path of a command. A connection counts for itself, and the [Ledger] reads these counts now and then: every
// few seconds, for a report, at a log-in, and at the connection's end. So a user keeps the counts of its closed connections.
package traffic

import (
	"maps"
	"sync"
	"time"

	"millrace/internal/protocol/acl"
)

// step is the time between two marks. A rate reaches back to the last mark but one, so it covers five to ten seconds.
const step = 5 * time.Second

// Counts are the commands of clients, the bytes read from them, and the bytes written to them.
type Counts struct{ Commands, BytesIn, BytesOut int64 }

// Rates are Counts a second.
type Rates struct{ Commands, BytesIn, BytesOut float64 }

// tally is a total, with its values at the last two marks.
type tally struct{ total, newer, older Counts }

func (t *tally) mark() { t.older, t.newer = t.newer, t.total }

func (t *tally) rates(seconds float64) Rates {
	return Rates{
		Commands: float64(t.total.Commands-t.older.Commands) / seconds,
		BytesIn:  float64(t.total.BytesIn-t.older.BytesIn) / seconds,
		BytesOut: float64(t.total.BytesOut-t.older.BytesOut) / seconds,
	}
}

// userID tells a user from a deleted one with the same name; see acl.Rules.
type userID struct {
	name string
	made uint64
}

// account has the traffic of a user.
type account struct {
	tally
	clients int64 // connected
}

// meter has the traffic of a connection.
type meter struct {
	tally
	read    func() Counts
	account *account
}

// settle adds the connection's traffic since the last call to its user.
func (m *meter) settle() {
	now, sum := m.read(), &m.account.total
	sum.Commands += now.Commands - m.total.Commands
	sum.BytesIn += now.BytesIn - m.total.BytesIn
	sum.BytesOut += now.BytesOut - m.total.BytesOut
	m.total = now
}

// A Ledger has the traffic of the open connections, and of each user that exists and has had a connection. Any goroutine may use it.
type Ledger struct {
	users func() *acl.Users

	mu           sync.Mutex
	meters       map[uint64]*meter // by the ID of the client
	accounts     map[userID]*account
	newer, older time.Time // of the last two marks
}

// NewLedger returns an empty ledger. users returns the users that exist now.
func NewLedger(users func() *acl.Users) *Ledger {
	now := time.Now()
	return &Ledger{users: users, meters: make(map[uint64]*meter), accounts: make(map[userID]*account), newer: now, older: now}
}

// Open adds a connection, which counts for the default user until it logs in. read returns its counts, which never fall.
// It is called from any goroutine, and must not block.
func (l *Ledger) Open(client uint64, read func() Counts) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.meters[client] = &meter{read: read, account: l.join(userID{name: acl.Default})}
}

// join returns the account of a user, with one more client.
func (l *Ledger) join(user userID) *account {
	a := l.accounts[user]
	if a == nil {
		a = new(account)
		l.accounts[user] = a
	}
	a.clients++
	return a
}

// Assign lets a connection count for another user from now on. If this is its first command, the earlier bytes count for that
// user too, because a producer may send its log-in and its entries in one packet.
func (l *Ledger) Assign(client uint64, u *acl.User) {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := l.meters[client]
	if m == nil {
		return
	}
	if m.read().Commands > 1 {
		m.settle()
	}
	m.account.clients--
	m.account = l.join(userID{u.Name, u.Made})
}

// Close removes a connection that has ended. Its user keeps its counts.
func (l *Ledger) Close(client uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if m := l.meters[client]; m != nil {
		m.settle()
		m.account.clients--
		delete(l.meters, client)
	}
}

// Tick moves the span of the rates on, if that is due. The owner calls it several times a second.
func (l *Ledger) Tick() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.newer) < step {
		return
	}
	l.refresh()
	l.older, l.newer = l.newer, time.Now()
	for _, m := range l.meters {
		m.mark()
	}
	for _, a := range l.accounts {
		a.mark()
	}
}

// refresh reads all connections, and drops the accounts of deleted users.
func (l *Ledger) refresh() {
	for _, m := range l.meters {
		m.settle()
	}
	users := l.users()
	maps.DeleteFunc(l.accounts, func(id userID, _ *account) bool {
		u := users.Get(id.name)
		return u == nil || u.Made != id.made
	})
}

// seconds returns the span of the rates. It is the same for all, so that one command of a new connection is no high rate.
func (l *Ledger) seconds() float64 { return max(time.Since(l.older).Seconds(), 1) }

// User is the traffic of one user on this node.
type User struct {
	Name    string
	Clients int64  // connected
	Total   Counts // since the node started
	Rates   Rates
}

// Users returns the traffic of the users, in no order.
func (l *Ledger) Users() []User {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refresh()
	users, seconds := make([]User, 0, len(l.accounts)), l.seconds()
	for id, a := range l.accounts {
		users = append(users, User{Name: id.name, Clients: a.clients, Total: a.total, Rates: a.rates(seconds)})
	}
	return users
}

// Clients returns the rates of the open connections, by their IDs.
func (l *Ledger) Clients() map[uint64]Rates {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refresh()
	clients, seconds := make(map[uint64]Rates, len(l.meters)), l.seconds()
	for id, m := range l.meters {
		clients[id] = m.rates(seconds)
	}
	return clients
}
