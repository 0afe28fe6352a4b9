// Package figures words the figures of a cluster for the console and the command line, and says what they lack.
// Nodes keep the figures in memory, so a restart loses that node's share.
package figures

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"millrace/admin"
	"millrace/internal/format/points"
)

// Partial returns how many of the oldest points of a merged series lack a node, and a sentence that names these nodes.
// It returns 0 and "" if all nodes reach equally far back.
func Partial(h *admin.History, series string) (steps int, note string) {
	longest := 0
	for _, node := range h.Nodes {
		longest = max(longest, len(node[series]))
	}
	var young []string
	for _, id := range slices.Sorted(maps.Keys(h.Nodes)) {
		own := len(h.Nodes[id][series])
		if lacking := longest - own; lacking > 1 { // the steps of the nodes do not begin together
			steps = max(steps, lacking)
			young = append(young, fmt.Sprintf("Node %.8s has figures only for the last %s.", id, admin.Seconds(float64(max(own, 1)*h.StepSeconds))))
		}
	}
	return steps, strings.Join(young, " ")
}

// Latency returns the series p50 or p99 of the slowest node. A step without commands, which has 0 in h, is unknown.
func Latency(h *admin.History, series string) []float32 {
	slowest := h.Max(series)
	for i, v := range slowest {
		if v == 0 {
			slowest[i] = points.Unknown()
		}
	}
	return slowest
}

// Scripts answers MILLRACE SCRIPTS.
type Scripts struct {
	admin.Scripts
	// CountedMS is the time since the youngest node started, or 0 if no node tells it.
	CountedMS int64 `json:"counted_ms,omitempty"`
}

// ReadScripts runs MILLRACE SCRIPTS.
func ReadScripts(c *admin.Conn) (s Scripts, err error) {
	err = c.Operate(&s, "SCRIPTS")
	return s, err
}

// Since returns a sentence about the time that the counts cover.
func (s *Scripts) Since() string {
	if s.CountedMS == 0 {
		return "Each node counts from its start, so earlier calls may be missing."
	}
	return "The youngest node started " + admin.Age(s.CountedMS) + " ago. Each node counts from its start, so earlier calls may be missing."
}

// Others returns a sentence about OtherCalls, or "" if there are none.
func (s *Scripts) Others() string {
	if s.OtherCalls == 0 {
		return ""
	}
	return "The list lacks " + admin.Counted(s.OtherCalls, "call") + " of cheaper scripts."
}

// MissingNodes returns a sentence about the nodes that a list of scripts or hot keys lacks, or "".
func MissingNodes(missing []string) string {
	if len(missing) == 0 {
		return ""
	}
	return fmt.Sprintf("The figures lack these nodes, which did not answer: %.8s.", missing)
}

// MissingShards returns a sentence about the shards that a list of databases lacks, or "".
func MissingShards(missing []uint32) string {
	if len(missing) == 0 {
		return ""
	}
	return fmt.Sprintf("The figures lack these shards, whose leaders did not answer: %v. Database 0 may have more than is shown, and others may be absent.", missing)
}
