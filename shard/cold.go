package shard

import (
	"context"
	"errors"
	"time"

	"millrace/internal/format/cold"
	"millrace/resp"
)

// ColdStore gets blocks of cold entries from the bucket. An error is a *cold.Lost if the bucket has answered and
// cannot give the block. Any other error may pass. Its methods may be called from any goroutine.
type ColdStore interface {
	// Fetch returns a decoded block. It waits until ctx ends at most.
	Fetch(ctx context.Context, ref cold.Ref) (*cold.Block, error)
	// Decoded returns a block that is in memory, or nil. It does not wait.
	Decoded(ref cold.Ref) *cold.Block
	// Stored is Fetch for the bytes that the bucket stores.
	Stored(ctx context.Context, ref cold.Ref) ([]byte, error)
	// Prefetch says that blocks will be asked for soon. It does not wait.
	Prefetch(refs []cold.Ref)
}

const (
	// coldGrace is how long beyond its BLOCK time a call waits for blocks. The router gives up after a second.
	coldGrace = 750 * time.Millisecond
	// minColdBytes is the least that a block counts for in memory, so that a bound on bytes also bounds waiting reads.
	minColdBytes = 16 << 10
)

var (
	errNoBucket = errors.New("ERR the command needs cold entries, and the node that serves it was started without --tier")
	errTooCold  = errors.New("ERR the command needs too many cold entries")
)

// noBucket is the ColdStore of a node without tiered storage.
type noBucket struct{}

func (noBucket) Fetch(context.Context, cold.Ref) (*cold.Block, error) { return nil, errNoBucket }
func (noBucket) Decoded(cold.Ref) *cold.Block                         { return nil }
func (noBucket) Stored(context.Context, cold.Ref) ([]byte, error)     { return nil, errNoBucket }
func (noBucket) Prefetch([]cold.Ref)                                  {}

// missIn returns the miss that err is, or nil.
func missIn(err error) *cold.Miss {
	m, _ := errors.AsType[*cold.Miss](err)
	return m
}

// coldReply returns the error reply of a call that could not get its blocks. It leaves out why a bucket is away,
// because that may name hosts and paths. The node's status has the cause.
func coldReply(err error) []byte {
	reply := resp.Err(cold.TextAway)
	if lost, ok := errors.AsType[*cold.Lost](err); ok {
		reply = resp.Err("TIERLOST " + lost.Error())
	} else if errors.Is(err, errNoBucket) || errors.Is(err, errTooCold) {
		reply = resp.Err(err.Error())
	}
	return resp.Encode(reply, 2) // errors look the same in both protocol versions
}

// contextUntil returns a context that ends with parent, or at a time on the stopwatch.
func (sh *shared) contextUntil(parent context.Context, untilNS int64) (context.Context, context.CancelFunc) {
	return context.WithTimeout(parent, time.Duration(untilNS-sh.watch.now()))
}
