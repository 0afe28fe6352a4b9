// Package pop implements the blocking pops of lists and sorted sets: BLPOP, BRPOP, BLMOVE, BRPOPLPUSH, BZPOPMIN, BZPOPMAX,
// BLMPOP and BZMPOP. It also has LMPOP and ZMPOP, which choose among several keys in the same way.
//
// A popped element whose reply is lost would be a lost job. So the router wraps a client's pop in _POP, which keeps the element in
// a lease that no other command sees:
//
//  1. _POP takes the element, and stores it under the call's [LeaseID]. A repeated _POP with that ID gets the same element.
//  2. The router writes the reply to its client. It then sends the [Confirmation] in a _CONFIRM, which deletes the lease.
//  3. If that does not happen within the parameter pop-lease, the leader proposes _RETURN, which puts the element back.
//
// For example, with a pop-lease of 30 seconds and a router that fails before it has answered:
//
//	time   command                jobs    leases
//	0 s    RPUSH jobs a b         a b
//	1 s    _POP 7 BLPOP jobs 0    b       7: a, until 31 s
//	31 s   _RETURN                a b
//
// The lease of a move only lets a repeated call find its reply. Its element stays in the destination. In a transaction or a
// script, a pop answers at once and takes no lease.
//
// Nothing in this package waits. The shard's leader keeps the blocked calls, and learns from the functions of wait.go when to
// run one again. docs/design/pops.md has the reasons.
package pop
