// Package account counts the memory that a node holds for its clients: commands that are being
// read, commands that wait for an answer, queues of MULTI, and replies on their way. The router,
// the shards and the connections to other nodes of one process share one [Account].
//
// Two marks decide about new work. Above half of the limit the account is busy: a client that
// already holds much is not read from, and a large read waits. Above the limit, the router closes
// the client that holds the most.
package account

import "sync/atomic"

// Step is the number of bytes by which the memory of one holder may differ from its share in the
// account. Holders report larger differences only, so that a small command costs the account
// nothing.
const Step = 16 << 10

// Account counts bytes. Its methods may be called from any goroutine.
type Account struct {
	limit int64
	used  atomic.Int64
}

// New returns an account with a limit in bytes.
func New(limit int64) *Account { return &Account{limit: limit} }

// Limit returns the limit in bytes.
func (a *Account) Limit() int64 { return a.limit }

// Used returns the bytes that are held now.
func (a *Account) Used() int64 { return a.used.Load() }

// Busy reports whether more than half of the limit is used.
func (a *Account) Busy() bool { return a.used.Load() > a.limit/2 }

// Over reports whether more than the limit is used.
func (a *Account) Over() bool { return a.used.Load() > a.limit }

// Share is the part of one holder in an Account. The holder guards it.
type Share struct {
	reported int64
}

// Set reports that the holder has n bytes, unless the account is within Step of that. It returns
// true if the account is over its limit because of this report.
func (s *Share) Set(a *Account, n int) bool {
	d := int64(n) - s.reported
	if d < Step && d > -Step && (n != 0 || d == 0) {
		return false
	}
	s.reported = int64(n)
	return a.used.Add(d) > a.limit && d > 0
}
