// Package wire is a client connection of the Redis protocol for programs that put load on
// a server from the same machine. Requests are bytes that the caller has built, and replies
// are passed over without parsing unless the caller wants them.
package wire
