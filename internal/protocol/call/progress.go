package call

import (
	"fmt"
	"time"
)

// SnapshotProgress tells how far a leader is with a snapshot for one replica.
type SnapshotProgress struct {
	SentBytes  int64   `json:"sent_bytes"`
	TotalBytes int64   `json:"total_bytes"` // an estimate until all is sent; 0 while the leader prepares the snapshot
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

// Setback tells what a leader has met since one of its replicas was last up to date.
type Setback struct {
	Copies  int    `json:"copies,omitempty"`  // snapshots that the replica has begun to receive
	Refusal string `json:"refusal,omitempty"` // why its node takes no snapshot or no records now
}
