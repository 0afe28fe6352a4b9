package streams

import (
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/resp"
	"millrace/stream/rdb"
)

// TopTx is the transaction of one call, as package state sees it. It embeds that of the store, and adds the steps of a
// call that need the packages above. It is also the Observer of the key space (observer.go).
type TopTx struct{ Tx }

// Reset prepares tx for a new call. A write has a State. A read may have the notes of its view.
// The caller then sets the fields of the key space's transaction.
func (tx *TopTx) Reset(s *State, n *Notes) {
	tx.Tx.Reset(s, n)
	tx.Observer = tx
}

// EndCall does the work that the commands of a write have left for its end: it applies policies to the streams that
// they have changed, and lets child partitions go on.
func (tx *TopTx) EndCall() error {
	if err := tx.applyPolicies(); err != nil {
		return err
	}
	return tx.watchCuts()
}

// CheckKeys returns the redirect or the refusal that a command gets because one of its keys is a root or a partition.
func (tx *TopTx) CheckKeys(in *keyspace.Invocation) (Objection, error) { return tx.Tx.CheckKeys(in) }

// ReadChecked runs a reading command, unless CheckKeys objects. redirected says that the reply is a redirect.
func (tx *TopTx) ReadChecked(in *keyspace.Invocation, run func() (resp.Value, error)) (v resp.Value, redirected bool, err error) {
	return tx.Tx.ReadChecked(in, run)
}

// RefuseMirrored returns the refusal of a write to a key that a mirror writes, or nil.
func (tx *TopTx) RefuseMirrored(c *keyspace.Command, argv [][]byte) *resp.Value {
	return tx.Tx.RefuseMirrored(c, argv)
}

// RefuseFlush returns the refusal of a flush of some names, or of all, if a mirror writes one of them.
func (tx *TopTx) RefuseFlush(names [][]byte, all bool) *resp.Value {
	return tx.Tx.RefuseFlush(names, all)
}

// RefuseUnits returns the refusal of a command whose duration or time is a bare number in the wrong unit, or nil.
func (tx *TopTx) RefuseUnits(c *keyspace.Command, argv [][]byte) (*resp.Value, error) {
	return tx.Tx.RefuseUnits(c, argv)
}

// NoSpaceRefusal returns the refusal of a call in which an XADD has found no room on the disks, or nil.
func (tx *TopTx) NoSpaceRefusal() *resp.Value { return tx.Tx.NoSpaceRefusal() }

// Stock returns how many entries of the stream at key wait for a group. group comes from [Blocked.Takes].
func (tx *TopTx) Stock(key []byte, group string) (int, error) { return tx.Tx.Stock(key, group) }

// SetPolicies stores the setting stream-policies, and returns the reply.
func (tx *TopTx) SetPolicies(text []byte) (resp.Value, error) { return tx.Tx.SetPolicies(text) }

// TakeOver raises the fences and the floor of new IDs in a shard that may lack its last records. active is the level of the cluster.
func (tx *TopTx) TakeOver(b kv.Batch, active uint8) error { return tx.Tx.TakeOver(b, active) }

// Load creates a stream that has only the features of Redis. It takes the chunks of k one at a time.
func (tx *TopTx) Load(k *rdb.Key) error { return tx.Tx.Load(k) }

// ExportPartitions fills in out with the root of a partitioned stream, and returns its partitions. It returns nil for any other key.
func (tx *TopTx) ExportPartitions(k *keyspace.Key, out *rdb.Key, walkErr *error) (*Partitioning, error) {
	return tx.exportPartitions(headOf(k), out, walkErr)
}
