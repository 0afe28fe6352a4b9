//go:build !linux

package server

// relaxMonitor does nothing, because other systems have no timer slack for a single thread.
func relaxMonitor() error { return nil }
