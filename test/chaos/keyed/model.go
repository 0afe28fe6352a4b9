package keyed

import (
	"maps"
	"sync"

	"millrace/test/chaos/check"
)

// Model holds the streams and transactions of an era. Its methods and those of its parts are safe for concurrent use.
type Model struct {
	problems *check.Problems
	tally    *Tally

	mu           sync.Mutex // guards the fields below, and all streams, cursors, groups and views
	streams      []*Stream
	transactions []*Transaction
}

// New returns an empty model that counts its checks in tally.
func New(p *check.Problems, tally *Tally) *Model { return &Model{problems: p, tally: tally} }

// Sight is a kind of event that a check needs to see. Without any, the check proves nothing.
type Sight string

// The sights, named as in the report.
const (
	SawWrite          Sight = "K1 keyed writes found at rest"
	SawRepeat         Sight = "K1 writes repeated after an unknown outcome"
	SawPipelined      Sight = "K2 writes behind one of their key in a pipeline"
	SawScale          Sight = "K2 SCALEs"
	SawMove           Sight = "K2 keys that changed their partition"
	SawRead           Sight = "K3 entries read by cursors"
	SawEnd            Sight = "K3 reads that reached the end"
	SawOrdered        Sight = "K4 successors in an ordered group, ordinary stream"
	SawOrderedParts   Sight = "K4 successors in an ordered group, partitioned stream"
	SawRedelivery     Sight = "K4 entries of an ordered group delivered again"
	SawPlain          Sight = "K5 first deliveries of a plain group"
	SawLag            Sight = "K5 entries that were undelivered at the SCALE that moved their key"
	SawWhole          Sight = "T1 transactions found whole"
	SawUnknown        Sight = "T1 transactions with an unknown outcome"
	SawRefused        Sight = "T1 transactions that were not done"
	SawReceipt        Sight = "T1 entries acknowledged in a transaction"
	SawRestored       Sight = "T1 transactions found whole in backups"
	SawWithoutIntents Sight = "T2 times that no intent was open"

	SawAppend         Sight = "T3 conditional transactions found at rest"
	SawConflict       Sight = "T3 transactions that lost their condition"
	SawAppendInDoubt  Sight = "T3 conditional transactions with an unknown outcome"
	SawAppendRestored Sight = "T3 conditional transactions found in backups"

	SawLimited         Sight = "R1 R2 deliveries of groups with limits"
	SawRate            Sight = "R1 times that RATE was reached, ordinary stream"
	SawRateParts       Sight = "R1 times that RATE was reached, partitioned stream"
	SawMaxPending      Sight = "R2 times that MAX-PENDING was reached, ordinary stream"
	SawMaxPendingParts Sight = "R2 times that MAX-PENDING was reached, partitioned stream"
	SawKeyPending      Sight = "R2 times that KEY-PENDING was reached, ordinary stream"
	SawKeyPendingParts Sight = "R2 times that KEY-PENDING was reached, partitioned stream"
	SawReached         Sight = "R3 times that 90 % of a limit was reached"

	SawDelayed    Sight = "D1 delayed entries found at rest"
	SawHandedOver Sight = "D1 delayed entries that were handed to another partition"
	SawLetter     Sight = "D2 dead letters, partitioned stream"
	SawDone       Sight = "D2 entries whose XACK answered 1"
	SawTrimmed    Sight = "D3 entries trimmed, partitioned stream"

	SawIncr     Sight = "V1 acked INCRs"
	SawWatched  Sight = "V1 acked increments under WATCH"
	SawAborted  Sight = "V1 transactions that WATCH aborted"
	SawExpired  Sight = "V2 keys that expired in time, with right clocks"
	SawKept     Sight = "V2 replies that showed a key with a long life"
	SawSet      Sight = "V3 reads of a whole set"
	SawDatabase Sight = "V4 members read in a numbered database"

	SawFull          Sight = "P1 XADDs that FULL-BYTES refused"
	SawPaused        Sight = "P2 reads of a group that DEAD-PAUSE had stopped"
	SawBacklogLetter Sight = "P2 dead letters of a group with DEAD-PAUSE"

	SawDelivered Sight = "W1 entries that had to reach workers without claims"
)

var sights = []Sight{
	SawWrite, SawRepeat, SawPipelined, SawScale, SawMove, SawRead, SawEnd, SawOrdered, SawOrderedParts, SawRedelivery,
	SawPlain, SawLag, SawWhole, SawUnknown, SawRefused, SawReceipt, SawRestored, SawWithoutIntents,
	SawAppend, SawConflict, SawAppendInDoubt, SawAppendRestored,
	SawLimited, SawRate, SawRateParts, SawMaxPending, SawMaxPendingParts, SawKeyPending, SawKeyPendingParts, SawReached,
	SawDelayed, SawHandedOver, SawLetter, SawDone, SawTrimmed,
	SawIncr, SawWatched, SawAborted, SawExpired, SawKept, SawSet, SawDatabase, SawFull, SawPaused, SawBacklogLetter,
	SawDelivered,
}

// Tally counts the sights of all eras. The zero value is ready, and safe for concurrent use.
type Tally struct {
	mu sync.Mutex // guards n
	n  map[Sight]int
}

// Add counts n sights of a kind.
func (t *Tally) Add(s Sight, n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.n == nil {
		t.n = map[Sight]int{}
	}
	t.n[s] += n
}

// Counts returns the number of each kind of sight, zeros included.
func (t *Tally) Counts() map[Sight]int {
	t.mu.Lock()
	defer t.mu.Unlock()
	counts := map[Sight]int{}
	for _, s := range sights {
		counts[s] = 0
	}
	maps.Copy(counts, t.n)
	return counts
}

// Unseen returns the kinds of sights that were never counted.
func (t *Tally) Unseen() (unseen []Sight) {
	counts := t.Counts()
	for _, s := range sights {
		if counts[s] == 0 {
			unseen = append(unseen, s)
		}
	}
	return unseen
}
