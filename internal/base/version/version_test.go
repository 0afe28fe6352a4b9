package version

import (
	"runtime"
	"runtime/debug"
	"testing"
)

func TestFrom(t *testing.T) {
	const commit = "02a7af5910fe4c1d"
	const untagged = "v0.2.1-0.20261201025700-02a7af5910fe"
	stamped := func(module, modified string) *debug.BuildInfo {
		return &debug.BuildInfo{
			Main: debug.Module{Version: module},
			Settings: []debug.BuildSetting{
				{Key: "-trimpath", Value: "true"},
				{Key: "vcs.revision", Value: commit},
				{Key: "vcs.time", Value: "2026-12-01T02:57:00Z"},
				{Key: "vcs.modified", Value: modified},
			},
		}
	}
	for _, tc := range []struct {
		name, file                 string
		build                      *debug.BuildInfo
		version, revision, gitTime string
		dirty                      bool
	}{
		{"no build information", "0.3.0-dev", nil, "0.3.0-dev", "unknown", "", false},
		{"outside git", "0.2.0", &debug.BuildInfo{Main: debug.Module{Version: "(devel)"}}, "0.2.0", "unknown", "", false},
		{"a release", "0.2.0", stamped("v0.2.0", "false"), "0.2.0", commit, "2026-12-01T02:57:00Z", false},
		{"a changed release", "0.2.0", stamped("v0.2.0+dirty", "true"), "0.2.0+02a7af5910fe.dirty", commit + "-dirty", "2026-12-01T02:57:00Z", true},
		{"a commit after a release", "0.2.0", stamped(untagged, "false"), "0.2.0+02a7af5910fe", commit, "2026-12-01T02:57:00Z", false},
		{"between releases", "0.3.0-dev", stamped(untagged, "false"), "0.3.0-dev+02a7af5910fe", commit, "2026-12-01T02:57:00Z", false},
		{"a changed tree", "0.3.0-dev", stamped(untagged+"+dirty", "true"), "0.3.0-dev+02a7af5910fe.dirty", commit + "-dirty", "2026-12-01T02:57:00Z", true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got := from(tc.file, tc.build)
			if got.Version != tc.version || got.Revision() != tc.revision || got.CommitTime != tc.gitTime || got.Dirty != tc.dirty {
				t.Errorf("%+v with revision %q", got, got.Revision())
			}
			if got.Go != runtime.Version() || got.Platform != runtime.GOOS+"/"+runtime.GOARCH {
				t.Errorf("compiler %q, platform %q", got.Go, got.Platform)
			}
		})
	}
}
