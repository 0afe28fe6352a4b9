// Package tiering runs tiered storage on a node, and answers MILLRACE TIERING and TIER. It decides what is uploaded
// and deleted, whereas package node/tier only reads and writes the objects of the bucket.
//
// A [Storage] connects the bucket of package tier with the cluster. Its keeper uploads and deletes segments, and its claimant decides
// whether this cluster may delete; both have packages below this one. An [Operator] reports and mends:
//
//	operator.go  the status, the holds, and the table of subcommands
//	settings.go  keeps a node with a wrong bucket or identity from leading and uploading
//	claim.go     the claim on the bucket
//	verify.go    TIER CHECK and TIER OBJECTS, which change nothing
//	losses.go    the segments that reads and checks have found lost
//	purge.go     what a vacuum needs of the bucket and of the cache
//	drop.go      TIER DROP, which gives entries up only after two reads in a row have failed
package tiering
