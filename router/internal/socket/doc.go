// Package socket is the network's end of a client connection, with or without TLS. It has the deadlines,
// the counters and the system calls, and knows nothing of commands.
package socket
