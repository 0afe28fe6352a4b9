// Package check keeps the knowledge of a chaos run's clients, and adds a violation for
// each reply or replica that contradicts it. It talks to no server.
//
// A [Book] has a [Stream] for each stream that clients write to. A client begins an entry
// before it sends the XADD, and settles it when it knows the outcome.
//
// Some checks take constant time and run with every call: IDs rise (S3, S8), reads do not
// go back (S6), an entry has one owner in its group, is never handed out after its XACK
// nor claimed before its idle time (G2, G3, G8), a group's position does not go back (G5),
// and its lag is right (G10). The others compare whole replicas and groups at a quiet
// point, when no call is under way: see [Replica] and [Stream.CheckGroup] (S1, S2, S4, S5,
// S7, G1, G4, G6, G7).
//
// A [Window] is a short history of one stream. Porcupine decides whether some order of its
// operations explains all replies (S6).
//
// [Service] and [JudgeStatus] judge how a half-broken cluster serves, and what it says (L7, L8).
//
// # Invariants
//
// Streams:
//
//   - S1: no acked XADD is lost, unless an XDEL or a trim that may have run took it.
//   - S2: no entry appears that nobody sent, or that was refused.
//   - S3: an acked ID is greater than every ID that was acked before its XADD began.
//   - S4: one ID has one content, on all reads and replicas; both entries of a transaction stand side by side, or neither exists;
//     replicas at the same applied index have the same state.
//   - S5: no entry exists twice; with IDMP not even if clients repeat unknown writes.
//   - S6: a read misses no entry that was acked before it began, never goes back and leaves no gap.
//   - S7: XLEN, last-generated-id, max-deleted-entry-id and entries-added agree with the operations; every reply agrees with the
//     committed log.
//   - S8: the XADDs of one connection keep their order, pipelined or not.
//
// Consumer groups:
//
//   - G1: every entry is handed to the group.
//   - G2: an entry is new to one consumer only.
//   - G3: after XACK answered 1, the entry is never handed out, claimed or pending again.
//   - G4: the delivery count is the number of deliveries that consumers saw, plus at most those that unknown calls explain.
//   - G5: a group's position does not go back.
//   - G6: pending entries, per consumer and in all, add up.
//   - G7: an entry that was handed out and not acknowledged is still pending, across every fault.
//   - G8: while clocks are right, no claim takes an entry that has not been idle for long enough, and no idle time is negative.
//   - G10: the lag of a group follows Redis's rule, null included; if it is a number, so many entries are ahead of the group.
//
// Messages, blocking pops and cold entries:
//
//   - M1: a subscriber gets every acked message that was published after its SUBSCRIBE, once and in order, or loses its connection;
//     it gets no refused one.
//   - Q1: every acked push is popped by BLPOP, BRPOP or BZPOP*, except one for each pop whose client waited in vain for more than
//     1.5 s and lost its connection. This is not checked while a shard's clock stands still.
//   - Q2: nothing is popped that was not pushed, or whose push was refused.
//   - Q3: an element is popped again only if its earlier client met an error, a slow pop or a wrong clock within 4 s of getting it.
//   - Q4: BLMOVE and BRPOPLPUSH answer an element at most once, and each acked push is in their destination exactly once.
//   - B1: a read of a tiered stream has no gap, and no error other than "not done"; every segment in use can be read from the
//     bucket.
//   - B2: an entry whose XDEL or trim was answered never appears again.
//
// A half-broken cluster:
//
//   - L7: from 10 s into a lasting fault, probes, readers and consumers get no error from a node that says it is ready, and each
//     probe gets half of its measured usual rate. So do the writers together, if all nodes are ready. With too few calls, or a
//     harness that runs late, the fault counts as not checked.
//   - L8: in any fault, once all calls of a probe have failed for 10 s, no node reports a healthy "status" twice in a row. Faults
//     of the probe's own link do not count.
package check
