package frameworks

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

const (
	poll = 50 * time.Millisecond
	// stepTimeout bounds each wait that only a fault can prolong.
	stepTimeout = 3 * time.Minute
)

// run is an application at work on one server. Its processes end with the test.
type run struct {
	t   *testing.T
	app app
	url string
	dir string // RUNS
	log *os.File

	stopWorkers func()
	exits       atomic.Int64 // of workers

	jobs    io.Writer   // the producer's input
	answers chan string // its output; closed at its end
	sent    int         // the greatest job number so far
	failing []int       // the jobs that are to fail once
	delayed []int
	acked   []int
	refused int
}

func newRun(t *testing.T, a app, url string) *run {
	r := &run{t: t, app: a.built(t), url: url, dir: t.TempDir()}
	var err error
	if r.log, err = os.OpenFile(filepath.Join(r.dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		r.log.Close()
		if log := r.read("log"); t.Failed() {
			t.Logf("the log of %s ends with:\n%s", a.name, log[max(0, len(log)-*logBytes):])
		}
	})
	return r
}

// read returns a file of the run, or nothing if it does not exist yet.
func (r *run) read(name string) string {
	b, _ := os.ReadFile(filepath.Join(r.dir, name))
	return string(b)
}

// file returns the path of a file of a job.
func (r *run) file(number int, extension string) string {
	return filepath.Join(r.dir, fmt.Sprint(number, ".", extension))
}

// command returns a process of the application, in a group of its own, because workers have children.
func (r *run) command(ctx context.Context, argv ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = "testdata", r.log, r.log
	cmd.Env = append(cmd.Environ(), "REDIS_URL="+r.url, "RUNS="+r.dir, "PYTHONDONTWRITEBYTECODE=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

// startWorkers starts the workers. Like a supervisor, it starts one again that has exited.
func (r *run) startWorkers() {
	ctx, cancel := context.WithCancel(r.t.Context())
	var supervisors sync.WaitGroup
	r.stopWorkers = func() { cancel(); supervisors.Wait() }
	r.t.Cleanup(r.stopWorkers)
	for range r.app.workers {
		supervisors.Go(func() {
			for ctx.Err() == nil {
				cmd := r.command(ctx, r.app.worker...)
				if err := cmd.Start(); err != nil {
					r.t.Errorf("start a worker: %v", err)
					return
				}
				err := cmd.Wait()
				cmd.Cancel()
				if ctx.Err() == nil {
					r.exits.Add(1)
					fmt.Fprintf(r.log, "%s a worker has exited: %v\n", time.Now().Format("15:04:05.000"), err)
					time.Sleep(time.Second)
				}
			}
		})
	}
}

// openProducer starts the producer.
func (r *run) openProducer() {
	cmd := r.command(r.t.Context(), r.app.producer...)
	cmd.Stdout = nil
	out, err := cmd.StdoutPipe()
	if err == nil {
		r.jobs, err = cmd.StdinPipe()
	}
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		r.t.Fatal(err)
	}
	r.answers = make(chan string, jobsPerFault)
	go func() {
		defer close(r.answers)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			r.answers <- lines.Text()
		}
		cmd.Wait()
	}()
	r.t.Cleanup(func() {
		for range r.answers {
		}
	})
}

// startProducer starts the producer, and returns once a job has run.
func (r *run) startProducer() {
	r.openProducer()
	// Job 0 is repeated, because a subscriber misses what is published before it has subscribed.
	await(r.t, "the first job", func() bool {
		fmt.Fprintln(r.jobs, "0 plain 0")
		r.collect(1, stepTimeout)
		time.Sleep(10 * poll)
		return r.read("done") != ""
	})
	r.acked, r.refused = nil, 0
}

func await(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(stepTimeout); !ok(); time.Sleep(poll) {
		if time.Now().After(deadline) {
			t.Fatalf("waited %v in vain for %s", stepTimeout, what)
		}
	}
}

// send gives the producer n more jobs, and does not wait for it. Of ten, two are delayed and one fails.
func (r *run) send(n int) {
	for range n {
		switch (r.sent + 1) % 10 {
		case 3, 8:
			r.sendJob("plain", 1)
		case 5:
			r.sendJob("failing", 0)
		default:
			r.sendJob("plain", 0)
		}
	}
}

// sendJob gives the producer the next job, and does not wait for it.
func (r *run) sendJob(kind string, delaySeconds int) {
	r.sent++
	if kind == "failing" {
		r.failing = append(r.failing, r.sent)
	}
	if delaySeconds > 0 {
		r.delayed = append(r.delayed, r.sent)
	}
	fmt.Fprintln(r.jobs, r.sent, kind, delaySeconds)
}

// checkFailures shows that the acknowledged failing jobs did fail, so that the framework had to repeat them.
func (r *run) checkFailures() {
	for _, number := range r.failing {
		if _, err := os.Stat(r.file(number, "failed")); err != nil && r.app.retries && slices.Contains(r.acked, number) {
			r.t.Errorf("job %d has not failed", number)
		}
	}
}

// collect takes up to n answers of the producer, and returns how many came in time.
func (r *run) collect(n int, within time.Duration) int {
	timeout := time.After(within)
	for i := range n {
		select {
		case line := <-r.answers:
			var number int
			if _, err := fmt.Sscanf(line, "acked %d", &number); err == nil {
				r.acked = append(r.acked, number)
			} else if strings.HasPrefix(line, "refused ") {
				r.refused++
				r.t.Log(time.Now().Format("15:04:05.000"), r.app.name, line)
			} else {
				r.t.Fatalf("the producer has ended, or said %q", line)
			}
		case <-timeout:
			return i
		}
	}
	return n
}

// tally is the result of a run.
type tally struct {
	acked, refused int
	lost           []int // acknowledged, and never run
	repeated       int   // jobs that ran more than once
	exits          int
}

func (y tally) String() string {
	return fmt.Sprintf("%d acknowledged, %d refused, %d lost, %d repeated, %d exits of workers", y.acked, y.refused, len(y.lost), y.repeated, y.exits)
}

// finish waits until all acknowledged jobs have run, or none has for the application's patience.
func (r *run) finish() tally {
	y := r.count()
	for last := time.Now(); len(y.lost) > 0 && time.Since(last) < r.app.patience; {
		time.Sleep(5 * poll)
		before := len(y.lost)
		if y = r.count(); len(y.lost) < before {
			last = time.Now()
		}
	}
	return y
}

// salvage is finish, and then gives missing jobs a second chance with new workers. Otherwise jobs that are only stuck
// would count as lost: RQ restarts its scheduler after ten minutes, and Celery looks for dropped jobs every 100 s.
func (r *run) salvage() tally {
	if y := r.finish(); len(y.lost) == 0 {
		return y
	}
	r.t.Log("the workers are restarted, because jobs are missing")
	r.stopWorkers()
	r.startWorkers()
	return r.finish()
}

func (r *run) count() tally {
	y := tally{acked: len(r.acked), refused: r.refused, exits: int(r.exits.Load())}
	runs := make(map[int]int)
	for word := range strings.FieldsSeq(r.read("done")) {
		number, _ := strconv.Atoi(word)
		if runs[number]++; runs[number] == 2 && number > 0 {
			y.repeated++
		}
	}
	y.lost = slices.DeleteFunc(slices.Clone(r.acked), func(number int) bool { return runs[number] > 0 })
	return y
}

// mustFinish is finish for a run that may lose no job and no worker.
func (r *run) mustFinish() tally {
	r.t.Helper()
	y := r.finish()
	r.t.Logf("%s: %v", r.app.name, y)
	if len(y.lost) > 0 || y.exits > 0 {
		r.t.Errorf("%d workers of %s have exited, and these jobs never ran: %v", y.exits, r.app.name, y.lost[:min(len(y.lost), 50)])
	}
	return y
}
