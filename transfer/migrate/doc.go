// Package migrate moves data between Redis and Millrace. It is a client of both, and never changes data in Redis.
//
// An import loads a snapshot, and then applies the commands that Redis sends to a replica. Each write arrives exactly
// once, although the import, its link or a node may die at any moment.
//
//	Redis ── link.go ──> spool.go ──┬─ snapshot ── load.go, build.go ──┬─ sequence.go ──> Millrace
//	                                └─ commands ── apply.go ───────────┘
//
// follow.go runs these parts, once for each master of the source (source.go). files.go and scan.go feed load.go from
// other sources. verify.go compares the two sides, and cutover.go ends an import. export.go is the way back, and
// the files lines_*.go load its JSON lines. dryrun.go takes the place of all writes in a dry run.
//
// An import of all databases that reads a server as a replica has one link and one spool, and an Import for each database
// behind them (takers.go, wipe.go). From other sources, it takes the databases one after another (database_all.go).
//
// # Data types
//
// Generic code asks the table in types.go about a value, and never tests for a particular type. The functions of the types
// are in string.go, list.go, collection.go (hashes, sets and sorted sets) and stream*.go. Streams also have settings.go,
// inherited.go, ordered.go and partitioned.go. A large stream of Millrace is loaded in pieces (stream_load.go), and
// scan_moment.go reads it from a cluster.
//
// A new type is one entry in dataTypes, and one file with its handler. list.go is the model; a type whose elements have
// unique names only fills in a collection. Package rdb must be able to read and encode the value. If its lines in an
// export need a JSON field that no other type has, that field goes into record.
package migrate
