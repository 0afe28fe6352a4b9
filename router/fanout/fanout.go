// Package fanout is the view of the cluster for code that works in rounds of calls to several shards: merged reads
// of partitioned streams, and the delivery of intents. A router's connection and a node each provide a [Cluster].
package fanout

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/resp"
)

// Call is one call to the leader of a shard. See call.Call for the fields.
type Call struct {
	Shard uint32
	Kind  call.Kind // Read or Write
	Cmds  [][][]byte
	// Multi makes the commands one unit, with an array as its reply. It must be set if there are several.
	Multi bool
	Proto uint8 // 2 or 3
	// Stale lets the cluster answer a Read from any replica, as it is.
	Stale bool
}

// Cluster takes calls to shards. One goroutine uses it at a time.
type Cluster interface {
	// ShardOf returns the shard that has a slot now. A split may follow; a call then ends with call.ErrMoved if its
	// keys are on both sides.
	ShardOf(slot uint16) (shard uint32, ok bool)
	// Do makes the calls at once, in no order, and returns a result for each. It repeats a call that was not done
	// for some seconds, and never a write that is in doubt.
	Do(calls []Call) []call.Result
	// Sleep waits for d, and returns false if the caller should give up, because its client has left or the node stops.
	Sleep(d time.Duration) bool
}

// Refusal is an error with the text of an error reply. If a shard has answered it, the command has changed nothing.
type Refusal string

// Error implements error.
func (r Refusal) Error() string { return string(r) }

// Code returns the first word, such as WRONGTYPE, by which programs tell errors apart.
func (r Refusal) Code() string {
	code, _, _ := strings.Cut(string(r), " ")
	return code
}

// Is makes a Refusal with the code INDOUBT match call.ErrInDoubt.
func (r Refusal) Is(target error) bool { return target == call.ErrInDoubt && r.Code() == "INDOUBT" }

// RefusalIn returns the error in an encoded reply. ok is false if the reply is no error.
func RefusalIn(reply []byte) (r Refusal, ok bool) {
	if len(reply) < len("-\r\n") || reply[0] != '-' {
		return "", false
	}
	return Refusal(reply[1 : len(reply)-2]), true
}

// ErrNoShard says that no shard has a slot, because the node has no map yet.
var ErrNoShard = errors.New("fanout: no shard has the slot")

// Failure returns nil if res is a proper reply. Otherwise it returns an error of package call, a
// *partition.Redirect or a Refusal.
func Failure(res call.Result) error {
	switch {
	case res.Err != nil:
		return res.Err
	case len(res.Reply) < len("-\r\n"):
		return ErrShape
	}
	if r := partition.RedirectIn(res.Reply); r != nil {
		return r
	}
	if r, ok := RefusalIn(res.Reply); ok {
		return r
	}
	return nil
}

// AfterChanges returns the error of a command that has failed with err, which may be nil. If an earlier step or another
// shard has changed something, the result is call.ErrInDoubt, because err may say that nothing was done.
func AfterChanges(changed bool, err error) error {
	if changed && err != nil {
		return call.ErrInDoubt
	}
	return err
}

// ErrShape says that a reply does not look like those of its command.
var ErrShape = errors.New("fanout: the reply of a shard has the wrong shape")

// Decode returns the reply in res, or its [Failure].
func Decode(res call.Result) (resp.Value, error) {
	if err := Failure(res); err != nil {
		return resp.Value{}, err
	}
	v, _, err := resp.ParseValue(res.Reply)
	if err != nil {
		return v, fmt.Errorf("%w: %w", ErrShape, err)
	}
	return v, nil
}

// Ask runs one command on the shard of a key, and decodes its reply in RESP3.
func Ask(c Cluster, key []byte, kind call.Kind, argv [][]byte) (resp.Value, error) {
	shard, ok := c.ShardOf(kv.Slot(key))
	if !ok {
		return resp.Value{}, ErrNoShard
	}
	return Decode(c.Do([]Call{{Shard: shard, Kind: kind, Cmds: [][][]byte{argv}, Proto: 3}})[0])
}

// Group is the partitions of a stream that one shard has.
type Group struct {
	Shard      uint32
	Partitions []int // rising
}

// Groups divides the partitions of l and its origin by their shards, in the order of their first partitions.
func Groups(c Cluster, l *partition.Layout) ([]Group, error) {
	var groups []Group
	at := make(map[uint32]int)
	for p := range l.Holders() {
		shard, ok := c.ShardOf(kv.Slot(l.NameOf(p)))
		if !ok {
			return nil, ErrNoShard
		}
		i, known := at[shard]
		if !known {
			i, at[shard] = len(groups), len(groups)
			groups = append(groups, Group{Shard: shard})
		}
		groups[i].Partitions = append(groups[i].Partitions, p)
	}
	return groups, nil
}
