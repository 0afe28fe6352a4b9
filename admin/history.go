package admin

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"millrace/internal/format/points"
)

// History answers MILLRACE HISTORY. A point that is unknown is NaN, and null in JSON.
type History struct {
	StepSeconds int `json:"step_seconds"` // between two points
	// Nodes has the points by node ID and series, the oldest first. All end now, so a node that started lately has fewer.
	Nodes   map[string]map[string][]float32 `json:"nodes"`
	Missing []string                        `json:"missing"` // nodes that did not answer
	// Uncounted marks the points at which the nodes together lacked a shard in their series lag and pending. It also ends now.
	Uncounted []bool `json:"uncounted,omitempty"`
}

// historyFields is History without its methods.
type historyFields History

// historyJSON is a History with nulls. Its Nodes hide those of the fields.
type historyJSON struct {
	historyFields
	Nodes map[string]map[string]points.Series `json:"nodes"`
}

// MarshalJSON writes unknown points as null.
func (h History) MarshalJSON() ([]byte, error) {
	return json.Marshal(historyJSON{historyFields(h), points.Convert[points.Series](h.Nodes)})
}

// UnmarshalJSON reads null as NaN.
func (h *History) UnmarshalJSON(b []byte) error {
	var in historyJSON
	err := json.Unmarshal(b, &in)
	*h = History(in.historyFields)
	h.Nodes = points.Convert[[]float32](in.Nodes)
	return err
}

// Sum returns a series, added up over the nodes that know it. A point is NaN if none does, or if it lacks a shard.
func (h *History) Sum(series string) []float32 {
	return h.merge(series, func(a, b float32) float32 { return a + b })
}

// Max returns the greatest value of any node, for each point of a series. Points are NaN as in Sum.
func (h *History) Max(series string) []float32 {
	return h.merge(series, func(a, b float32) float32 { return max(a, b) })
}

func (h *History) merge(series string, combine func(a, b float32) float32) (out []float32) {
	for _, node := range h.Nodes {
		own := node[series]
		out = append(slices.Repeat([]float32{points.Unknown()}, max(len(own)-len(out), 0)), out...)
		end := out[len(out)-len(own):]
		for i, v := range own {
			if !points.Known(end[i]) {
				end[i] = v
			} else if points.Known(v) {
				end[i] = combine(end[i], v)
			}
		}
	}
	if series == "lag" || series == "pending" {
		for back := 1; back <= min(len(out), len(h.Uncounted)); back++ {
			if h.Uncounted[len(h.Uncounted)-back] {
				out[len(out)-back] = points.Unknown()
			}
		}
	}
	return out
}

// Last returns the newest of some points, which may be NaN, or 0 without any.
func Last(series []float32) float64 {
	if len(series) == 0 {
		return 0
	}
	return float64(series[len(series)-1])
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
