// Package generic implements the commands that work on keys of any type, such as DEL, EXPIRE, RENAME, COPY, SCAN, DUMP and the
// shard's part of WATCH. It also has PUBLISH, which touches no key.
//
// The package imports no data type. It asks the key's keyspace.Value, or the table of types in the transaction. For example,
// COPY a b decodes the metadata of a again as that of b, gives b a new value number, and writes each record that
// Value.EachRecord yields under the new prefix. So these commands work for a new type without a change.
//
// A command sees one shard. For a command about all keys, such as KEYS or DBSIZE, the router sends an internal command to each
// shard and combines the replies. The name of an internal command begins with "_", and clients cannot send it.
package generic
