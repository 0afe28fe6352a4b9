package figures

import (
	"os"
	"strings"
	"testing"

	"millrace/admin"
)

func TestStuck(t *testing.T) {
	for _, c := range []struct {
		why    string
		change func(*admin.Queue)
		stuck  bool
	}{
		{"no worker", func(*admin.Queue) {}, true},
		{"a new job", func(q *admin.Queue) { q.OldestMS = 5000 }, false},
		{"an unknown age", func(q *admin.Queue) { q.OldestMS = admin.Unknown }, false},
		{"a worker with a long job", func(q *admin.Queue) { q.Taken = 1 }, false},
		{"a worker that has died", func(q *admin.Queue) { q.Taken, q.OldestMS = 1, 600_000 }, true},
		{"a slow worker", func(q *admin.Queue) { q.Taken, q.OldestMS, q.Trend = 1, 600_000, []float32{4, 3, 3} }, false},
		{"a busy worker", func(q *admin.Queue) { q.Taken, q.OldestMS, q.OutRate = 9, 600_000, 1 }, false},
		{"finished jobs", func(q *admin.Queue) { q.Type = admin.SortedQueue }, false},
		{"replies", func(q *admin.Queue) { q.Expires = true }, false},
		{"running jobs", func(q *admin.Queue) { q.Name = "bull:mail:active" }, false},
	} {
		q := admin.Queue{Name: "jobs", Type: admin.ListQueue, Depth: 3, OldestMS: 90_000, Trend: []float32{1, 3, 3}}
		if c.change(&q); (len(Stuck([]admin.Queue{q})) == 1) != c.stuck {
			t.Errorf("%s: want stuck=%t", c.why, c.stuck)
		}
	}
	if rules, err := os.ReadFile("../../deploy/prometheus/millrace.rules.yml"); !strings.Contains(string(rules), `queue!~"`+notDrained+`"`) {
		t.Errorf("the alerts leave out other lists: %v", err)
	}
}
