package call

import (
	"fmt"
	"time"
)

// SnapshotProgress tells how far a leader is with a snapshot for one replica.
type SnapshotProgress struct {
	SentBytes  int64   `json:"sent_bytes"`
	TotalBytes int64   `json:"total_bytes"` // 0 until the leader has written the files
	Rate       float64 `json:"rate"`        // bytes a second, in the last seconds; 0 at first
}

// String returns p for people, such as "520 of 2048 MiB sent, 64.0 MiB/s, 24s left".
func (p SnapshotProgress) String() string {
	sent := fmt.Sprintf("%d of %d MiB sent", p.SentBytes>>20, p.TotalBytes>>20)
	switch {
	case p.TotalBytes == 0:
		return "the leader prepares a snapshot"
	case p.SentBytes == p.TotalBytes:
		return "the node installs a snapshot"
	case p.Rate == 0:
		return sent
	}
	left := time.Duration(float64(p.TotalBytes-p.SentBytes)/p.Rate+1) * time.Second
	return fmt.Sprintf("%s, %.1f MiB/s, %v left", sent, p.Rate/(1<<20), left)
}
