package admin

import (
	"fmt"
	"time"
)

// History answers MILLRACE HISTORY.
type History struct {
	StepSeconds int `json:"step_seconds"` // between two points
	// Nodes has the points by node ID and series, the oldest first. All end now, so a node that started lately has fewer.
	Nodes   map[string]map[string][]float32 `json:"nodes"`
	Missing []string                        `json:"missing"` // nodes that did not answer
}

// Sum returns a series, added up over all nodes.
func (h *History) Sum(series string) []float32 {
	return h.merge(series, func(a, b float32) float32 { return a + b })
}

// Max returns the greatest value of any node, for each point of a series.
func (h *History) Max(series string) []float32 {
	return h.merge(series, func(a, b float32) float32 { return max(a, b) })
}

func (h *History) merge(series string, combine func(a, b float32) float32) (out []float32) {
	for _, node := range h.Nodes {
		points := node[series]
		out = append(make([]float32, max(len(points)-len(out), 0)), out...)
		end := out[len(out)-len(points):]
		for i, v := range points {
			end[i] = combine(end[i], v)
		}
	}
	return out
}

// Last returns the newest of some points, or 0.
func Last(points []float32) float64 {
	if len(points) == 0 {
		return 0
	}
	return float64(points[len(points)-1])
}

// Event is something that happened on a node, such as an election.
type Event struct {
	ID     int64  `json:"id"` // its time on that node, in microseconds since the Unix epoch
	Node   string `json:"node"`
	Level  string `json:"level"` // INFO, WARN or ERROR
	Text   string `json:"text"`
	Detail string `json:"detail"` // such as "shard=2 term=7"
}

// Time returns the time of e in UTC, for people to read.
func (e *Event) Time() string { return time.UnixMicro(e.ID).UTC().Format(time.DateTime) }

// Events answers MILLRACE EVENTS.
type Events struct {
	Rows    []Event  `json:"rows"`    // the oldest first
	Missing []string `json:"missing"` // nodes that did not answer
}

// Silent returns a sentence about nodes that did not answer, or "" if there are none.
func Silent(missing []string) string {
	if len(missing) == 0 {
		return ""
	}
	return fmt.Sprintf("These nodes did not answer: %.8s.", missing)
}
