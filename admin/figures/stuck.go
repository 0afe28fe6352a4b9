package figures

import (
	"fmt"
	"regexp"
	"slices"
	"time"

	"millrace/admin"
)

// How long the oldest job of a stuck queue has waited. A worker that was seen before may be busy with a long job.
const (
	stuckWithoutWorkers = time.Minute
	stuckAfterWork      = 5 * time.Minute
)

// notDrained matches the lists of job frameworks that no worker drains. The rule millrace:job_queue_depth:max leaves out the same.
const notDrained = `.*(bull|asynq).*:(active|paused|logs)|.*queues:.+:notify|rq:queue:.+:intermediate|.*celery[.]pidbox.*|celeryev[.].+`

var isNotDrained = regexp.MustCompile("^(?s:" + notDrained + ")$").MatchString

// Stuck returns the queues in which jobs wait while nobody takes any.
func Stuck(queues []admin.Queue) []admin.Queue {
	return slices.DeleteFunc(slices.Clone(queues), func(q admin.Queue) bool {
		hasJobs := q.Type == admin.ListQueue && q.Depth > 0 && !q.Expires
		drains := q.Waiting > 0 || q.OutRate > 0 || !slices.IsSorted(q.Trend)
		limit := stuckWithoutWorkers
		if q.Taken > 0 {
			limit = stuckAfterWork
		}
		return !hasJobs || drains || q.OldestMS < limit.Milliseconds() || isNotDrained(string(q.Name))
	})
}

// StuckText describes a stuck queue.
func StuckText(q *admin.Queue) string {
	return fmt.Sprintf("%s in database %d has %s, and nobody takes any; the oldest has waited for %s",
		q.Name, q.DB, admin.Counted(q.Depth, "job"), admin.Age(q.OldestMS))
}
