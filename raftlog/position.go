package raftlog

import "millrace/internal/format/logpos"

// Position returns how much the DB has synced: every record, vote, term and marker whose sync has been
// reported. It takes no lock, and never falls. Without segments it is zero.
func (db *DB) Position() logpos.Position { return db.segments.Position() }

// Found returns the position of the directory when it was opened, before Open wrote anything. It covers
// every Position of earlier openings, unless the disk has lost something that it had synced.
func (db *DB) Found() logpos.Position { return db.segments.Found() }

// Lost returns an error that says what Open found missing from the end of the log although it was synced, or
// nil. The DB works without those records and votes, so the caller must not let its replicas vouch for them.
// Each Open reports a loss again until a record was stored after it.
// Without segments, no loss is found.
func (db *DB) Lost() error { return db.segments.Lost() }

// AcceptLoss makes later calls of Open report nothing of what Lost reports now.
func (db *DB) AcceptLoss() error { return db.segments.AcceptLoss() }
