package vacuum

import (
	"errors"
	"testing"
	"time"

	"millrace/admin"
)

// A run that was under way at a request may have missed the deletion before that request, so its end must not count.
func TestRequestWaitsForItsOwnRun(t *testing.T) {
	task := newTask("node")
	want := func(ticket, state string) {
		t.Helper()
		if v, _ := task.status(ticket); v.State != state {
			t.Fatalf("%s is %+v, want %q", ticket, v, state)
		}
	}
	first := task.request()
	task.begin()
	second, third := task.request(), task.request()
	task.end(0, nil)
	want(first, admin.VacuumDone)
	want(second, admin.VacuumRunning)
	task.begin()
	task.end(0, errors.New("away"))
	want(second, admin.VacuumFailed)
	want(third, admin.VacuumFailed)
	if task.begin() {
		t.Error("requests that came together have run twice")
	}
	want(newTask("node").request(), "") // of an earlier process
	want(task.prefix+"0", "")
	want(task.prefix+"3", "")
}

func TestUntilDue(t *testing.T) {
	now := time.Now()
	for last, want := range map[time.Time]time.Duration{
		{}:                       0,
		now.Add(-2 * time.Hour):  0,
		now.Add(-time.Hour / 4):  45 * time.Minute,
		now.Add(100 * time.Hour): time.Hour,
	} {
		if got := untilDue(last, now, time.Hour); got != want {
			t.Errorf("after one at %v, the next is due in %v, want %v", last, got, want)
		}
	}
}
