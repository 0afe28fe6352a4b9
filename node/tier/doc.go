// Package tier keeps the segments of tiered storage in a bucket, and reads their blocks. It knows neither streams nor
// shards, so the offline tools and backups use it too. Package node/internal/tiering decides what a running node uploads or deletes.
//
// A [Bucket] is a directory or a prefix in S3 with these objects:
//
//	markers/ID      shows that this is the right bucket, and that it is mounted (marker.go)
//	markers/claims/ says which copy of a cluster may delete objects (claim.go)
//	holds/NAME      protects the segments that were in use during a period (hold.go)
//	CLUSTER/RANDOM  a segment (package cold), encrypted with age if there is an identity (encrypt.go)
//
// A node reads blocks through a [Reader], which has caches. An offline tool reads them through a [Source].
//
// A read fails in one of two ways. A *cold.Lost says that the bucket has its marker, but the block is missing, damaged or
// cannot be decrypted. Any other error says that the bucket is unreachable, and a later read may succeed.
package tier
