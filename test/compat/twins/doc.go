// Package twins checks that a partitioned stream behaves like an ordinary one, and a stream with cold entries like one on disk.
//
// A program is a seeded sequence of random steps. It runs on four streams of a real cluster, its twins: an ordinary and a
// partitioned one, each with and without a bucket. Between the steps, entries move to the bucket, streams are
// converted and scaled, and shards split. Each twin gives other IDs, so a step reduces its replies to a text that names entries
// by their serial numbers. These texts must be equal.
//
// Each CONVERT and SCALE happens while workers hold jobs of a group with random limits. One more program takes 5,000 busy keys
// through both changes (limits_test.go).
//
// The steps allow only the differences of differences_test.go. Any other difference is a defect.
//
//	make twins                          # new seeds for an hour
//	make twins SEED=1234 DURATION=0s    # the programs of one cluster again
//
// A seed fixes the commands, but not the moments of uploads and splits.
package twins
