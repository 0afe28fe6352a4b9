package fitness

import (
	"slices"
	"time"
)

const (
	// diskSamples is the number of samples by which a disk is judged: three seconds.
	diskSamples = 6
	// slowSync is the time below which a sync is never slow, however fast the other disks are.
	slowSync = 20 * time.Millisecond
	// slowFactor is how many times longer than on other nodes the syncs of a slow disk take.
	slowFactor = 5
)

// disk has the last samples of a disk, the newest first. A sample is the fastest sync of an Interval, because
// load makes some syncs slow, and a bad disk all of them.
type disk [diskSamples]time.Duration

// add adds a sample. If no sync has ended, the last sample still holds, unless the pending sync is older.
func (d *disk) add(fastest, pending time.Duration) {
	if fastest == 0 {
		fastest = max(d[0], pending)
	}
	copy(d[1:], d[:])
	d[0] = fastest
}

func (d *disk) fastest() time.Duration { return slices.Min(d[:]) }

func (d *disk) median() time.Duration {
	sorted := *d
	slices.Sort(sorted[:])
	return sorted[diskSamples/2]
}

// slowerThan reports whether even the fastest sync is much slower than the usual one on most of the other nodes.
func (d *disk) slowerThan(others []time.Duration) bool {
	faster := 0
	for _, usual := range others {
		if usual*slowFactor <= d.fastest() {
			faster++
		}
	}
	return d.fastest() >= slowSync && faster > len(others)/2
}
