// Package intake lets clients that send large commands at the same time take turns, so that their input
// stays within the memory for clients and none has to be closed. It reads no socket itself.
package intake
