// Package monitor shows operators the streams, groups and queues of the cluster, its recent numbers, and its events.
//
// [Listings] answers from the census, and a [Recorder] keeps the series of MILLRACE HISTORY. A user sees only the keys that it may read.
// A figure that is unknown or too old is left out or reported, and never shown as zero. The package changes no data.
package monitor
