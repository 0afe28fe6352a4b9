//go:build race

package cluster

// raceFlags builds the servers with the race detector if the tests have it.
// Race reports whether this program, and so each server that it builds, has the race detector.
const Race = true

var raceFlags = []string{"-race"}
