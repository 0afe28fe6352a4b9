package directfs

import "time"

// The bounds between which traffic keeps its verdict, so that a file does not change its way of writing all the time.
const (
	denseShare, sparseShare = 0.06, 0.01
	smallBytes, largeBytes  = 1.6 * PageBytes, 1.9 * PageBytes
)

// traffic decides whether the writes of a file are dense: small, and at times one right after the other. Only then does AIO pay.
//
// AIO saves a thread switch for each sync, but its answer takes longer, because it passes a kernel thread and the poller.
// A lone client has nothing to do meanwhile, and would only wait longer. Large writes are few, so they save little.
type traffic struct {
	began, ended time.Time // the last write, and its sync
	share        float64   // of the writes that have followed a sync at once; a moving average
	bytes        float64   // of a write; likewise
	dense        bool
}

// write notes that a write of n bytes begins. It follows at once if the pause was shorter than an eighth of the write before.
func (t *traffic) write(now time.Time, n int) {
	followed := 0.0
	if now.Sub(t.ended) < t.ended.Sub(t.began)/8 {
		followed = 1
	}
	if t.began.IsZero() {
		t.bytes = float64(n)
	}
	t.began = now
	t.share += (followed - t.share) / 64
	t.bytes += (float64(n) - t.bytes) / 32
	if t.dense {
		t.dense = t.share > sparseShare && t.bytes < largeBytes
	} else {
		t.dense = t.share > denseShare && t.bytes < smallBytes
	}
}

// synced notes a sync. Only the first one after a write counts, because later ones belong to writes that are not of whole pages.
func (t *traffic) synced(now time.Time) {
	if t.ended.Before(t.began) {
		t.ended = now
	}
}
