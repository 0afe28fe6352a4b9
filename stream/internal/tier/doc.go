// Package tier has the internal commands with which a shard's leader moves old entries to a bucket, and deletes the objects that no
// stream needs any more. store/cold.go explains cold entries with an example, and docs/design/tiering.md has the whole design.
//
// An entry is either stored in the shard or cold, never both. Each object is in an upload, in a manifest or on the garbage list until
// the leader has deleted it, so none is forgotten.
//
// The package builds on store, which has the manifest, and on retention, which says when a stream exceeds its local limits. It imports
// nothing higher in the stack. It never uses the bucket: package node/tier moves the bytes, and reports back through these commands.
//
// The files follow the life of a segment:
//
//	policy.go    how much a stream should upload
//	work.go      _TIERWORK, by which the leader finds such streams
//	upload.go    _TIERBEGIN and _TIERREAD
//	commit.go    _TIERCOMMIT, which makes the entries cold
//	load.go      _TIERLOAD, which brings a block back for the writes that need it
//	rewrite.go   a new segment without the entries that were deleted since
//	lost.go      checks of the bucket, and blocks that are lost
//	garbage.go   objects to delete
package tier
