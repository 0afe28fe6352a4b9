// Package spikes keeps the samples of LATENCY, which are the longest command of each second in which
// a command was slow, and draws them as Redis does.
package spikes
