package router

import "millrace/router/internal/consumers"

// groupReaders is what the connections of a router share when they read in groups. Its zero value is ready.
type groupReaders struct {
	turns  consumers.Rotation
	silent consumers.SilentShards
	queues consumers.WaitQueues

	sessions readSessions
}
