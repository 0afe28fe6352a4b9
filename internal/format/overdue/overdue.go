// Package overdue says when the lags and depths of a shard count as old. The census, the status of a node and
// the clients that show lists share this rule.
package overdue

import "time"

// After is the age above which the figures of a shard are overdue. AfterMS is the same in milliseconds.
const (
	After   = AfterMS * time.Millisecond
	AfterMS = 10_000
)

// Shard is a shard whose figures are older than After, or have been missing for so long. It travels between nodes as JSON.
type Shard struct {
	ID      uint32 `json:"shard"`
	AgeMS   int64  `json:"age_ms"`
	Missing bool   `json:"missing"`
}
