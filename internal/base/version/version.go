// Package version tells which build of Millrace this is. The version comes from the file VERSION,
// because a tag does not travel with a branch or an archive of the source. The commit comes from the facts
// that the go command wrote into the binary.
package version

import (
	"cmp"
	_ "embed"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
)

// Unknown is the commit of a build that was made outside a git repository, or with
// -buildvcs=false.
const Unknown = "unknown"

// file is the version of this source, such as "1.0.0" for a release, and "1.1.0-dev" on the way to the next one.
//
//go:embed VERSION
var file string

// release replaces the version from the file. Builds of packages set it with the linker
// (-X millrace/internal/base/version.release=0.1.0), so that a snapshot and its binary have the same version.
var release string

// Info describes a build.
type Info struct {
	// Version is the release, such as "1.0.0". A build that is not of the release's tag adds its commit, if that
	// is known, as in "1.0.0+02a7af5910fe", so that an upgrade can tell two such builds apart. ".dirty" follows
	// if files differed from the commit.
	Version string `json:"version"`
	// Commit is the full hash of the git commit, or Unknown.
	Commit string `json:"commit"`
	// Dirty reports that the working tree differed from the commit.
	Dirty bool `json:"dirty"`
	// CommitTime is the time of the commit in RFC 3339, empty when the commit is unknown.
	CommitTime string `json:"commit_time,omitempty"`
	// Go is the version of the compiler, such as "go1.26.0".
	Go string `json:"go"`
	// Platform is the operating system and the processor, such as "linux/amd64".
	Platform string `json:"platform"`
}

// Get returns the description of the running binary.
var Get = sync.OnceValue(func() Info {
	b, _ := debug.ReadBuildInfo()
	i := from(strings.TrimSpace(file), b)
	i.Version = cmp.Or(release, i.Version)
	return i
})

// from describes the build of a version that b was written into. Without build information, b is nil.
func from(version string, b *debug.BuildInfo) Info {
	i := Info{
		Version:  version,
		Commit:   Unknown,
		Go:       runtime.Version(),
		Platform: runtime.GOOS + "/" + runtime.GOARCH,
	}
	if b == nil {
		return i
	}
	for _, s := range b.Settings {
		switch s.Key {
		case "vcs.revision":
			i.Commit = s.Value
		case "vcs.modified":
			i.Dirty = s.Value == "true"
		case "vcs.time":
			i.CommitTime = s.Value
		}
	}
	// The go command gives the main module the commit's tag as its version, with "+dirty" if files differed.
	tagged := b.Main.Version == "v"+version
	if !tagged && i.Commit != Unknown {
		i.Version += fmt.Sprintf("+%.12s", i.Commit)
		if i.Dirty {
			i.Version += ".dirty"
		}
	}
	return i
}

// Revision returns the commit with "-dirty" at the end when the working tree differed
// from it, or Unknown: one word for a log line.
func (i Info) Revision() string {
	if i.Dirty {
		return i.Commit + "-dirty"
	}
	return i.Commit
}
