// Package backups answers MILLRACE BACKUP, through which the tools in transfer/backup read a running cluster.
//
// A view of a shard has all writes that were acknowledged before it was opened. It keeps deleted data on the disk, so a node closes it
// when the tool falls silent or the disk is nearly full. The node never opens a repository.
//
//	service.go  the table of subcommands
//	views.go    views of shards, and pieces of them and of the logs
//	moment.go   the moment at which a backup cuts all shards
//	cold.go     reads of cold entries; hold.go keeps them in the bucket
//	secret.go   the secret that keys the hashes of a repository
//	config.go   the times at which users and settings have changed
//	archive.go  how far an archive is; catalog.go has the backups that tools have reported
package backups
