// The command asynq is the load of row asynq in test/bench/judge. It is a module of its own, so that the
// library stays out of the dependencies of Millrace.
//
//	asynq QUEUE=ADDRESS ...
//
// Each queue gets a client and a server of the library. Each job enqueues its successor, so that the queue
// neither grows nor runs empty. A job therefore costs three scripts: enqueue, dequeue and done.
//
// Once all queues work, the command prints the number of jobs that have run since its last line, every 10 ms.
// When its standard input ends, it drains the queues and prints a last line. It exits with 0 only if each
// job ran exactly once, with the payload that it was given.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hibiken/asynq"
)

const (
	concurrency  = 5  // jobs of a queue that run at the same time
	circulating  = 20 // jobs of a queue that wait or run
	payloadBytes = 100

	reportEvery  = 10 * time.Millisecond
	drainTimeout = 30 * time.Second
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(args []string) error {
	ctx, fail := context.WithCancelCause(context.Background())
	defer fail(nil)
	l := &load{fail: fail, unfinished: map[string]bool{}}
	var servers []*asynq.Server
	for _, arg := range args {
		queue, addr, ok := strings.Cut(arg, "=")
		if !ok {
			return fmt.Errorf("the argument %q is not QUEUE=ADDRESS", arg)
		}
		server, err := l.start(queue, addr)
		if err != nil {
			return fmt.Errorf("start queue %s: %w", queue, err)
		}
		servers = append(servers, server)
	}
	go func() { // ends with the input, or with the process
		_, _ = io.Copy(io.Discard, os.Stdin)
		l.draining.Store(true)
		time.AfterFunc(drainTimeout, func() { fail(fmt.Errorf("%d jobs never ran", l.remaining())) })
	}()
	for l.remaining() > 0 {
		fmt.Fprintln(os.Stdout, l.ran.Swap(0))
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(reportEvery):
		}
	}
	var wg sync.WaitGroup
	for _, server := range servers {
		wg.Go(server.Shutdown) // waits until the last jobs are marked as done
	}
	wg.Wait()
	fmt.Fprintln(os.Stdout, l.ran.Swap(0))
	return context.Cause(ctx)
}

// load keeps track of the jobs of all queues.
type load struct {
	fail     func(error)  // ends the command
	draining atomic.Bool  // jobs get no successors any more
	ran      atomic.Int64 // jobs since the last line of output

	mu         sync.Mutex
	unfinished map[string]bool // the payloads of the jobs that have not run yet; under mu
}

// start fills a queue and starts its server.
func (l *load) start(queue, addr string) (*asynq.Server, error) {
	conn := asynq.RedisClientOpt{Addr: addr, PoolSize: 2 * concurrency}
	client := asynq.NewClient(conn)
	for range circulating {
		if err := l.enqueue(client, queue); err != nil {
			return nil, err
		}
	}
	server := asynq.NewServer(conn, asynq.Config{
		Concurrency: concurrency,
		Queues:      map[string]int{queue: 1},
		LogLevel:    asynq.WarnLevel,
		// A server sleeps for this time when its queue is empty. The default of a second would delay the end of each turn.
		TaskCheckInterval: 20 * time.Millisecond,
	})
	return server, server.Start(asynq.HandlerFunc(func(_ context.Context, t *asynq.Task) error {
		if !l.draining.Load() {
			if err := l.enqueue(client, queue); err != nil {
				l.fail(fmt.Errorf("enqueue a job in %s: %w", queue, err))
			}
		}
		l.finish(t.Payload())
		return nil
	}))
}

// enqueue adds a job whose payload is random, so that it does not compress and identifies the job.
func (l *load) enqueue(client *asynq.Client, queue string) error {
	payload := make([]byte, payloadBytes)
	_, _ = rand.Read(payload) // never fails
	l.mu.Lock()
	l.unfinished[string(payload)] = true
	l.mu.Unlock()
	_, err := client.Enqueue(asynq.NewTask("job", payload), asynq.Queue(queue))
	return err
}

func (l *load) finish(payload []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.unfinished[string(payload)] {
		l.fail(errors.New("a job ran twice, or with a payload that nobody enqueued"))
	}
	delete(l.unfinished, string(payload))
	l.ran.Add(1)
}

func (l *load) remaining() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.unfinished)
}
