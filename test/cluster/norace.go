//go:build !race

package cluster

// Race reports whether this program, and so each server that it builds, has the race detector.
const Race = false

var raceFlags []string
