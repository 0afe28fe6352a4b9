// Package backup copies a running cluster to a directory or a bucket, and rebuilds its state from there. It is a
// client: nodes know neither the store nor a key. docs/how-to/backup.md has the promise.
//
// A repository has these files:
//
//	repository.json          the format, and the public keys for encryption
//	hold.json                the name of the hold that protects cold entries; only for a cluster with tiered storage
//	pieces/ab/abcd…          a piece of a shard's state or records (shard/backup.go), named by its SHA-256
//	layers/ab/abcd…          a file of a layer (layer.go), likewise; from format 2 on, the state is stored so
//	backups/ID.json          a manifest: the files of one backup; it is written last
//	logs/ID/00000001.json    a segment: the pieces with the records of the next seconds after that backup
//	….done                   a receipt: it shows that the manifest or segment of this name was written
//	logs/ID/ab/abcd…         these pieces, and the cluster map after a change of users or settings (config.go)
//	cold/ID/…                copies of the objects of tiered storage, and the lists of those that a backup needs (cold_files.go)
//	locks/…                  a backup or a prune that is under way
//
// Each manifest is complete, and manifests share files. Pieces and layers are compressed with zstd, and then encrypted with age.
// A backup checks the files that it shares (shared.go).
//
// A restore rebuilds the whole state (restore.go). An export fetches only the keys that it reads, from a repository or from
// the nodes (keys*.go).
package backup
