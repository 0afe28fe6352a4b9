// Package digests finds replicas whose data differs from that of the others: all the time by samples, and completely on MILLRACE DIGEST.
//
// It compares only digests that were taken at the same record. It reports a difference, and mends nothing.
package digests
