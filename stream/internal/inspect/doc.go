// Package inspect checks, prints, measures and counts the stored records of streams. It never changes one.
//
// It must know each kind of record, so it stands above the packages that write them, and uses their decoders. It never reads
// the bucket.
//
//	check.go   the consistency check, which finds counts, bounds and indexes that have drifted apart
//	print.go   each record in words, for the dump tool, for tests and for errors
//	size.go    the bytes of a stream, measured or estimated, for MEMORY USAGE
//	census.go  streams and groups for metrics, in steps of about [CensusStep] records
//	late.go    the deadlines that a reset of the shard's time keeps
package inspect
