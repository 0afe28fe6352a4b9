package stream

import (
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/resp"
	"millrace/stream/internal/dump"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/feed"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/partitions"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
)

// Tx is the transaction of one call, as package state sees it. It embeds that of the store, and adds the steps of a
// call that need several packages. It is also the Observer of the key space (observer.go).
type Tx struct{ store.Tx }

// Reset prepares tx for a new call. A write has a State. A read may have the notes of its view.
// The caller then sets the fields of the key space's transaction.
func (tx *Tx) Reset(s *State, n *Notes) {
	tx.Tx.Reset(s, n)
	tx.Observer = tx
}

// Keyspace returns the part of tx that the commands of all data types see.
func (tx *Tx) Keyspace() *keyspace.Tx { return &tx.Tx.Tx }

// EndCall does the work that the commands of a write have left for its end: it applies policies to the streams that
// they have changed, and lets child partitions go on.
func (tx *Tx) EndCall() error {
	if err := retention.ApplyPolicies(&tx.Tx); err != nil {
		return err
	}
	return partitions.WatchCuts(&tx.Tx)
}

// CheckKeys returns the redirect or the refusal that a command gets because one of its keys is a root or a partition.
func (tx *Tx) CheckKeys(in *keyspace.Invocation) (partitions.Objection, error) {
	return partitions.CheckKeys(&tx.Tx, in)
}

// ReadChecked runs a reading command, unless CheckKeys objects. redirected says that the reply is a redirect.
func (tx *Tx) ReadChecked(in *keyspace.Invocation, run func() (resp.Value, error)) (v resp.Value, redirected bool, err error) {
	return partitions.ReadChecked(&tx.Tx, in, run)
}

// RefuseMirrored returns the refusal of a write to a key that a mirror writes, or nil.
func (tx *Tx) RefuseMirrored(c *keyspace.Command, argv [][]byte) *resp.Value {
	return feed.RefuseMirrored(&tx.Tx, c, argv)
}

// RefuseFlush returns the refusal of a flush of some names, or of all, if a mirror writes one of them.
func (tx *Tx) RefuseFlush(names [][]byte, all bool) *resp.Value {
	return feed.RefuseFlush(&tx.Tx, names, all)
}

// NoSpaceRefusal returns the refusal of a call in which an XADD has found no room on the disks, or nil.
func (tx *Tx) NoSpaceRefusal() *resp.Value { return entries.NoSpaceRefusal(&tx.Tx) }

// Stock returns how many entries of the stream at key wait for a group. group comes from [Blocked.Takes].
func (tx *Tx) Stock(key []byte, group string) (int, error) { return groups.Stock(&tx.Tx, key, group) }

// SetPolicies stores the setting stream-policies, and returns the reply.
func (tx *Tx) SetPolicies(text []byte) (resp.Value, error) {
	return retention.SetPolicies(&tx.Tx, text)
}

// TakeOver raises the fences and the floor of new IDs in a shard that may lack its last records. active is the level of the cluster.
func (tx *Tx) TakeOver(b kv.Batch, active uint8) error { return entries.TakeOver(&tx.Tx, b, active) }

// Load creates a stream that has only the features of Redis. It takes the chunks of k one at a time.
func (tx *Tx) Load(k *rdb.Key) error { return dump.Load(&tx.Tx, k) }

// ExportPartitions fills in out with the root of a partitioned stream, and returns its partitions. It returns nil for any other key.
func (tx *Tx) ExportPartitions(k *keyspace.Key, out *rdb.Key, walkErr *error) (*protocol.Partitioning, error) {
	return dump.ExportPartitions(&tx.Tx, store.HeadOf(k), out, walkErr)
}

// NameRoots puts the root's name in place of those of partitions in an error reply, because the client has sent that name.
func NameRoots(in *keyspace.Invocation, reply resp.Value) resp.Value {
	return partitions.NameRoots(in, reply)
}

// RootRedirects reports whether the root of a partitioned stream, at an index of the arguments, answers a command with a redirect.
func RootRedirects(in *keyspace.Invocation, at int) bool { return partitions.RootRedirects(in, at) }

// IsTooCold reports whether a refusal says that one call needs more cold entries than it may load.
func IsTooCold(refusal *resp.Value) bool { return store.IsTooCold(refusal) }
