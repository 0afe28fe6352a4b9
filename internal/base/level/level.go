// Package level knows the feature levels of a cluster. A level is one number for all bytes
// that nodes send or keep, and for everything that replicas must compute alike. It rises
// by one with each release that changes any of these.
//
// A node serves a range of levels. The cluster map holds the active one, and nodes write
// only the bytes of that level. So nodes of two releases can work in one cluster, and an
// upgrade can be taken back, until an administrator finalises it: that raises the active level.
//
// The format byte of a map, a record and a snapshot, the format of a data directory and the
// version of the protocol between nodes are all levels.
//
// Each level from 3 on has a file, such as four.go, with a constant for each rule that it brings. A check names the
// rule and not the number, so that its reader learns what changes.
package level

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"

	"millrace/internal/base/version"
)

// newest is the newest level of this version. Tests of upgrades raise it with the linker
// (-X millrace/internal/base/level.newest=8), which makes a build of the next release.
var newest = "7"

// Operations is the level from which nodes know the settings of a cluster that can change, and the
// state that a command of the controller is based on.
const Operations = 2

// first is the lowest level that a node can serve. Directories of level 1 are carried over by an import.
const first = 2

// Served are the levels that this version serves: all from the first to the newest. So it opens the
// directories and backups of every release since 0.1.
var Served = served(newest)

// OldestPeer is the newest level of the oldest release that this version talks to, as a node or as a mirror.
const OldestPeer = Six

// Spoken are the levels of the protocol between nodes. The active level may be lower.
var Spoken = Range{Min: OldestPeer, Max: Served.Max}

// UpgradePath tells the way from a release before that of OldestPeer.
const UpgradePath = "upgrade node by node to 1.2 first, or stop all nodes and start them with this version"

// BeforeOldestPeer reports whether a version such as "1.1.0+02a7af59" is of a release before that of OldestPeer.
// It reports false for a text that is no version.
func BeforeOldestPeer(version string) bool {
	var major, minor int
	if _, err := fmt.Sscanf(version, "%d.%d", &major, &minor); err != nil {
		return false
	}
	return major == 0 || (major == 1 && minor < 2)
}

func served(newest string) Range {
	n, err := strconv.ParseUint(newest, 10, 8)
	if err != nil || n < first {
		panic(fmt.Sprintf("level: the linker set the newest level to %q", newest))
	}
	return Range{Min: first, Max: uint8(n)}
}

// releases holds the first release with each level.
var releases = map[uint8]string{first: "0.1", Three: "0.2", Four: "1.0", Five: "1.1", Six: "1.2", Seven: "1.3"}

// Release names the first release with a level, to be read after "install".
func Release(level uint8) string {
	if r := releases[level]; r != "" {
		return r
	}
	return fmt.Sprintf("a release with level %d", level)
}

// Range is the levels from Min to Max.
type Range struct{ Min, Max uint8 }

// Has reports whether r includes a level.
func (r Range) Has(level uint8) bool { return r.Min <= level && level <= r.Max }

// Meets reports whether r and o have a level in common.
func (r Range) Meets(o Range) bool { return r.Min <= o.Max && o.Min <= r.Max }

// CheckPeer returns an error unless this version talks to a node that names the levels of r.
func (r Range) CheckPeer() error {
	switch {
	case r.Meets(Spoken):
		return nil
	case r.Max < OldestPeer:
		return fmt.Errorf("it runs %s, and %s talks only to %s or later: %s", Release(r.Max), version.Get().Version, Release(OldestPeer), UpgradePath)
	}
	return fmt.Errorf("it needs level %v, and %s serves %v: install a later release", r, version.Get().Version, Served)
}

// Valid reports whether r includes any level. The first level is 1.
func (r Range) Valid() bool { return 1 <= r.Min && r.Min <= r.Max }

// String returns "1", or "1-2" if there are several levels.
func (r Range) String() string {
	if r.Min == r.Max {
		return fmt.Sprint(r.Min)
	}
	return fmt.Sprintf("%d-%d", r.Min, r.Max)
}

// ErrMisfit is wrapped by the errors of Check. It does not help to start the same version again.
var ErrMisfit = errors.New("another version is needed")

// Check returns an error unless this version serves a level. The error names the version to install,
// and the thing that has the level, such as "the cluster". release is the version that raised the
// level, as the cluster keeps it: a version from before cannot know it.
func Check(thing string, level uint8, release string) error {
	return Refusal(thing, level, release, Served, version.Get().Version)
}

// Readable returns an error if this version cannot read bytes of a level.
func Readable(level uint8) error {
	if level == 0 || level > Served.Max {
		return fmt.Errorf("%w: these bytes are of level %d, and %s serves %v", ErrMisfit, level, version.Get().Version, Served)
	}
	return nil
}

// Refusal is Check for any version, which serves the levels of r.
func Refusal(thing string, level uint8, release string, r Range, version string) error {
	switch {
	case r.Has(level):
		return nil
	case level > r.Max:
		return fmt.Errorf("%w: %s is at level %d, and %s serves %v: install %s", ErrMisfit, thing, level, version, r, cmp.Or(release, "a later release"))
	}
	return fmt.Errorf("%w: %s is at level %d, and %s serves %v: install %s and finalize the upgrade to it first", ErrMisfit, thing, level, version, r, Release(level+1))
}
