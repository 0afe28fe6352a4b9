package clients

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/redis/go-redis/v9"
)

// testdata/stops/worker.py has the same three times.
const (
	producerPause = 100 * time.Millisecond // after each batch
	consumerPause = 40 * time.Millisecond
	batchBlock    = 200 * time.Millisecond
)

const (
	viaBalancer = "plain" // the third mode, beside viaSentinel and viaCluster
	pipeline    = "pipeline"
	transaction = "transaction"
)

// batchWorker sends one pipeline or transaction after another, with the default options of its library.
//
//	role     batch number n
//	produce  adds the jobs 2n and 2n+1
//	consume  adds the result n, acknowledges the jobs that it holds, and asks for more, with BLOCK if n is odd
//
// It prints the numbers of each batch that succeeds. After an error it prints that, and goes on with the
// next number. So only the library can add a number twice.
type batchWorker struct {
	library, mode, batch, role string
	jobs, results              string // the keys of two streams in one slot
	addrs                      []string
	out                        *progress
}

func (w batchWorker) String() string {
	return fmt.Sprintf("%-8s %-8s %-11s %s", w.library, w.mode, w.batch, w.role)
}

// target returns the key of the stream to which w adds.
func (w batchWorker) target() string {
	if w.role == produce {
		return w.jobs
	}
	return w.results
}

// run works until ctx ends.
func (w batchWorker) run(ctx context.Context) error {
	if w.library == "go-redis" {
		return w.runGoRedis(ctx)
	}
	args := []string{filepath.Join("testdata", "stops", "worker.py"), w.mode, w.batch, w.role, w.jobs, w.results}
	cmd := exec.CommandContext(ctx, systemPython, append(args, w.addrs...)...)
	cmd.Stdout, cmd.Stderr = w.out, w.out
	return cmd.Run()
}

func (w batchWorker) runGoRedis(ctx context.Context) error {
	var c redis.UniversalClient
	switch w.mode {
	case viaCluster:
		c = redis.NewClusterClient(&redis.ClusterOptions{Addrs: w.addrs})
	case viaSentinel:
		c = redis.NewFailoverClient(&redis.FailoverOptions{MasterName: masterName, SentinelAddrs: w.addrs})
	default:
		c = redis.NewClient(&redis.Options{Addr: w.addrs[0]})
	}
	defer c.Close()
	begin := c.Pipeline
	if w.batch == transaction {
		begin = c.TxPipeline
	}
	var held []string
	for n := 0; ctx.Err() == nil; n++ {
		var err error
		if w.role == produce {
			err = w.produce(ctx, begin(), n)
			time.Sleep(producerPause)
		} else {
			held, err = w.consume(ctx, begin(), n, held)
			time.Sleep(consumerPause)
		}
		if err != nil && ctx.Err() == nil {
			fmt.Fprintln(w.out, "error:", err)
		}
	}
	return ctx.Err()
}

func (w batchWorker) produce(ctx context.Context, p redis.Pipeliner, n int) error {
	p.XAdd(ctx, &redis.XAddArgs{Stream: w.jobs, Values: []any{"v", 2 * n}})
	p.XAdd(ctx, &redis.XAddArgs{Stream: w.jobs, Values: []any{"v", 2*n + 1}})
	if _, err := p.Exec(ctx); err != nil {
		return err
	}
	fmt.Fprintf(w.out, "%d\n%d\n", 2*n, 2*n+1)
	return nil
}

// consume takes and returns the IDs of the jobs that are yet to be acknowledged.
func (w batchWorker) consume(ctx context.Context, p redis.Pipeliner, n int, held []string) ([]string, error) {
	add := p.XAdd(ctx, &redis.XAddArgs{Stream: w.results, Values: []any{"v", n}})
	if len(held) > 0 {
		p.XAck(ctx, w.jobs, "workers", held...)
	}
	args := &redis.XReadGroupArgs{Group: "workers", Consumer: "worker", Streams: []string{w.jobs, ">"}, Count: 10, Block: -1}
	if n%2 == 1 {
		args.Block = batchBlock
	}
	read := p.XReadGroup(ctx, args)
	if _, err := p.Exec(ctx); err != nil && !errors.Is(err, redis.Nil) {
		return held, err
	}
	if add.Val() == "" {
		return held, fmt.Errorf("XADD has no ID: %w", add.Err())
	}
	var taken []string
	for _, s := range read.Val() {
		for _, m := range s.Messages {
			taken = append(taken, m.ID)
		}
	}
	fmt.Fprintln(w.out, n)
	return taken, nil
}
