// Package releases checks that data which a release has stored opens, whole, in this version.
//
// testdata has one directory for each released format, written by the binary of that release: data directories, and
// backups, exports and a bucket if the release had them. The JSON files beside them hold the replies that the release itself gave
// about the data. The tests open each fixture with this version and ask again, before and after they finalize the upgrade.
//
// The fixtures of a release never change. For a new release, add a scenario such as TestMakeLevel5, and a line to make.sh.
package releases
