// Package points has the series of numbers that charts draw. An unknown point is NaN in memory, and null in JSON.
package points

import (
	"encoding/json"
	"math"
)

// QueueSeries names the series of a job queue. added and taken count elements a second, and age is the wait of the oldest one in seconds.
var QueueSeries = [...]string{"added", "taken", "depth", "age"}

// Unknown returns the value of a point that nobody knows.
func Unknown() float32 { return float32(math.NaN()) }

// Known reports whether v is a number.
func Known(v float32) bool { return !math.IsNaN(float64(v)) }

// Series is some points, the oldest first.
type Series []float32

// MarshalJSON writes an array of numbers and nulls.
func (s Series) MarshalJSON() ([]byte, error) {
	out := make([]*float32, len(s))
	for i := range s {
		if Known(s[i]) {
			out[i] = &s[i]
		}
	}
	return json.Marshal(out)
}

// UnmarshalJSON reads what MarshalJSON writes.
func (s *Series) UnmarshalJSON(b []byte) error {
	var in []*float32
	if err := json.Unmarshal(b, &in); err != nil {
		return err
	}
	*s = make(Series, len(in))
	for i, v := range in {
		(*s)[i] = Unknown()
		if v != nil {
			(*s)[i] = *v
		}
	}
	return nil
}

// Convert changes the type of the series of some nodes. The result shares their points.
func Convert[To, From ~[]float32](nodes map[string]map[string]From) map[string]map[string]To {
	out := make(map[string]map[string]To, len(nodes))
	for id, all := range nodes {
		out[id] = make(map[string]To, len(all))
		for name, series := range all {
			out[id][name] = To(series)
		}
	}
	return out
}
