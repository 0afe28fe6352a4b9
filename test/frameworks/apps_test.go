package frameworks

import (
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// python is Debian's interpreter, which sees Debian's packages.
const python = "/usr/bin/python3"

// app is the application of one framework. Its commands run in testdata.
type app struct {
	name     string
	producer []string
	worker   []string
	workers  int
	// key is in the slot of the framework's keys in database 0.
	key string
	// retries says that the framework repeats a failing job. The others ignore the kind of a job.
	retries bool
	// patience is how long a missing job is awaited after the last one has run. It covers the framework's own recovery.
	patience time.Duration
}

var (
	celery = app{
		name: "celery", producer: []string{python, "celery_jobs.py"},
		worker:  []string{python, "-m", "celery", "-A", "celery_jobs", "worker", "--concurrency", "2"},
		workers: 1, retries: true, patience: time.Minute,
	}
	rq = app{
		name: "rq", producer: []string{python, "rq_jobs.py"},
		worker:  []string{"sh", "-c", `exec rq worker --with-scheduler --url "$REDIS_URL"`},
		workers: 2, retries: true, patience: 65 * time.Second, // the lock of a dead scheduler lasts 61 s
	}
	sidekiq = app{
		name: "sidekiq", producer: []string{"ruby", "sidekiq_jobs.rb"},
		worker:  []string{"sidekiq", "--require", "./sidekiq_jobs.rb", "--concurrency", "5"},
		workers: 1, retries: true, patience: time.Minute,
	}
	laravel = app{
		name: "laravel", producer: []string{"php", "artisan.php", "produce"},
		worker:  []string{"php", "-d", "memory_limit=512M", "artisan.php", "queue:work", "--sleep=0", "--memory=512", "--quiet"},
		workers: 2, retries: true, patience: time.Minute,
	}
	messenger = app{
		name: "messenger", producer: []string{"php", "messenger.php"},
		worker:  []string{"php", "messenger.php", "work"},
		workers: 1, retries: true, patience: time.Minute,
	}

	// The applications in Go get their commands from built.
	asynq      = app{name: "asynq", workers: 1, key: "{default}", retries: true, patience: 150 * time.Second} // it recovers a job within 2 min
	redsync    = app{name: "redsync", workers: 3, key: "jobs", patience: time.Minute}
	centrifuge = app{name: "centrifuge", workers: 1, key: "{jobs}", patience: 90 * time.Second} // it looks for gaps every 40 s
)

// built returns a with its commands. It builds an application in Go, whose module is not the server's.
func (a app) built(t *testing.T) app {
	if a.producer != nil {
		return a
	}
	bin := filepath.Join(t.TempDir(), a.name)
	if out, err := exec.Command("go", "build", "-C", "testdata/go", "-buildvcs=false", "-o", bin, "./"+a.name).CombinedOutput(); err != nil {
		t.Fatalf("build: %v\n%s", err, out)
	}
	a.producer, a.worker = []string{bin}, []string{bin, "work"}
	return a
}
