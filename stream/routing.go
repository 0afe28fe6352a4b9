package stream

import (
	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/internal/partitions"
)

// NameRoots puts the root's name in place of those of partitions in an error reply, because the client has sent that name.
func NameRoots(in *keyspace.Invocation, reply resp.Value) resp.Value {
	return partitions.NameRoots(in, reply)
}

// RootRedirects reports whether the root of a partitioned stream, at an index of the arguments, answers a command with a redirect.
func RootRedirects(in *keyspace.Invocation, at int) bool { return partitions.RootRedirects(in, at) }
