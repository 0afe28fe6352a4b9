// Package remains holds the commands by which a node makes a shard drop its remains: the data that clients have deleted, and that
// is still stored as live records or in the bucket. docs/design/erasure.md lists the places.
//
// The commands are internal and have no keys: the caller sends each to one shard. All may be repeated, and the writes need
// level.Vacuum. Their first argument and their replies are the JSON of the types below.
package remains

import (
	"encoding/json"
	"fmt"

	"millrace/resp"
	"millrace/stream/streamid"
)

// Query asks for the keys with remains in one [Page] of a shard's keys.
type Query struct {
	// StartMS is the shard's time at which the purge began. Whatever has expired only since then may stay.
	StartMS int64
	From    []byte // Page.Next of the page before; empty for the first one
	// Until and HorizonMS are zero at the first read of a page. Further reads repeat its Page.Next and Page.HorizonMS. They
	// then cover the same keys, and leave out the streams that have only had deletions since.
	Until     []byte
	HorizonMS int64
	// MovedAfter is a Page.Modified, or zero. It asks for the streams that were renamed or copied since, instead of a range of keys.
	MovedAfter uint64
}

// Command returns the read that answers a [Page].
func (q *Query) Command() [][]byte { return command("_remains", q) }

// Page is the answer to a [Query].
type Page struct {
	Keys      []Key
	Looked    int    // number of keys in the page, with or without remains
	Next      []byte // where the page ends
	Last      bool   // whether that is the end of the shard
	InSlot    bool   // whether that is within a slot, so that RENAME can move a key from a later page into this one
	HorizonMS int64  // the remains of all deletions so far are due by then
	Modified  uint64 // the shard's last modification number at the read
	Forgotten bool   // whether the replica no longer knows all the streams that Query.MovedAfter asks for; Keys is then empty
}

// Key is a key with remains.
type Key struct {
	Name []byte
	// Object names a segment or an upload with deleted entries, if the key has no other remains, and the shard's leader has been told
	// to replace that object. The caller then only waits. Otherwise Object is empty, and the key needs an [Order].
	Object string
	// Number is that of the value, if the key is no stream. Such a key cannot tell old remains from new ones, so the caller sends only
	// one order for each pair of Name and Number.
	Number uint64
}

// Order tells a shard to drop the remains of some keys.
type Order struct {
	StartMS int64 // see Query
	NoSpace bool  // whether the disks are nearly full
	Resume  Resume
}

// MaxNames bounds the keys of an [Order].
const MaxNames = 128

// Command returns the write that does a bounded step on the first of these keys, and answers a [Step].
func (o *Order) Command(names [][]byte) [][]byte { return append(command("_purge", o), names...) }

// Resume says which blocks of a stream are still to be rewritten. Its end is fixed, so that new deletions cannot keep a purge busy.
type Resume struct {
	Number   uint64 // of the stream's value; zero: no stream is under way
	From, To streamid.ID
}

// Step is the result of an [Order].
type Step struct {
	Finished int    // number of keys, from the first on, that need no further order
	Resume   Resume // for the order that begins with the next key
	Obstacle Obstacle
}

// Obstacle says why a key has made no progress. It is empty if there was progress.
type Obstacle string

// The obstacles.
const (
	NeedsRoom   Obstacle = "room"   // blocks must be rewritten, and the order has NoSpace
	NeedsBucket Obstacle = "bucket" // a trim waits for a cold block
)

// TidyCommand returns the write that does a bounded step on the remains that belong to no key. It answers 1 if there may be more,
// and otherwise 0.
func TidyCommand() [][]byte { return [][]byte{[]byte("_purgerest")} }

// StatusCommand returns the read that answers a [Status].
func StatusCommand() [][]byte { return [][]byte{[]byte("_purgestatus")} }

// Status describes a shard to a purge.
type Status struct {
	NowMS     int64
	Keys      uint64
	Tiered    bool  // whether it has ever used the bucket
	GarbageMS int64 // when the newest object on the garbage list became garbage; zero: the list is empty
	Backlogs  []Backlog
}

// Backlog is a numbered sequence of records that hold copies of clients' data, and that end by themselves.
type Backlog struct {
	Queue
	First, End uint64 // the numbers of the records are in [First, End)
}

// Queue names a [Backlog].
type Queue struct {
	Kind   Kind
	Home   uint16 // the section that has the records
	Origin uint16 // for receipts: the section that coordinates their intents
}

// Kind is the kind of the records in a [Backlog].
type Kind string

// The kinds of records.
const (
	Intents  Kind = "intents"
	Receipts Kind = "receipts"
	Leases   Kind = "leases"
)

// Message is any of the types that travel as JSON.
type Message interface {
	Query | Page | Order | Step | Status
}

func encode[M Message](m *M) []byte {
	b, _ := json.Marshal(m) // cannot fail for these types
	return b
}

func command[M Message](name string, m *M) [][]byte { return [][]byte{[]byte(name), encode(m)} }

// Reply returns m as the reply of a command.
func Reply[M Message](m *M) resp.Value { return resp.Bulk(encode(m)) }

// Decode reads the argument of a command, or the string of its reply.
func Decode[M Message](b []byte) (m M, err error) {
	if err := json.Unmarshal(b, &m); err != nil {
		return m, fmt.Errorf("remains: %w", err)
	}
	return m, nil
}
