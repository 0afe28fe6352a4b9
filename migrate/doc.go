// Package migrate moves data between Redis and Millrace. It is a client of both, and never changes data in Redis.
//
// An import loads a snapshot, and then applies the commands that Redis sends to a replica. Each write arrives exactly
// once, although the import, its link or a node may die at any moment.
//
//	Redis ── link.go ──> spool.go ──┬─ snapshot ── load.go, build.go ──┬─ sequence.go ──> Millrace
//	                                └─ commands ── apply.go ───────────┘
//
// follow.go runs these parts, once for each master of the source (source.go). files.go and scan.go feed load.go from
// other sources; fetch.go reads one key of a server for scan.go. verify.go compares the two sides, with retained.go for
// streams that have a policy (settings.go), and cutover.go ends an import. export.go is the way back, and
// the files lines_*.go write and load its JSON lines. dryrun.go takes the place of all writes in a dry run.
package migrate
