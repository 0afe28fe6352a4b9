// Command jobs is a worker of a queue with retries, dead letters and a job that repeats.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	jobs  = "jobs"
	dead  = "{jobs}:dead" // the braces put it into the slot of jobs
	group = "workers"
)

func main() {
	addr := flag.String("addr", "127.0.0.1:6379", "`address` of any node")
	every := flag.String("every", "1m", "`period` of the report")
	flag.Parse()
	ctx, rdb := context.Background(), redis.NewClient(&redis.Options{Addr: *addr})
	if err := declare(ctx, rdb, *every); err != nil {
		log.Fatal(err)
	}
	for {
		if err := workOnce(ctx, rdb, fmt.Sprint("go-", os.Getpid())); err != nil {
			log.Print(err) // the group delivers the job again, if there was one
			time.Sleep(time.Second)
		}
	}
}

// declare sets the queue up. Each worker may do that at each start.
func declare(ctx context.Context, rdb *redis.Client, every string) error {
	for _, command := range [][]any{
		{"XGROUP", "CREATE", jobs, group, "0", "MKSTREAM"},
		{"XGROUP", "CFGSET", jobs, group, "ACK-TIMEOUT", "5s", "BACKOFF", "100,1s", "MAX-DELIVERIES", 5, "DEAD-LETTER", dead},
		{"XSCHED", "SET", jobs, "report", "EVERY", every, "*", "task", "report"},
	} {
		if err := rdb.Do(ctx, command...).Err(); err != nil && !strings.HasPrefix(err.Error(), "BUSYGROUP") {
			return fmt.Errorf("%v: %w", command, err)
		}
	}
	return nil
}

// workOnce waits up to a second for a job, new or due again, and tells the group how it went.
func workOnce(ctx context.Context, rdb *redis.Client, worker string) error {
	got, err := rdb.XReadGroup(ctx, &redis.XReadGroupArgs{Group: group, Consumer: worker, Streams: []string{jobs, ">"}, Count: 1, Block: time.Second}).Result()
	if errors.Is(err, redis.Nil) {
		return nil
	} else if err != nil {
		return err
	}
	job := got[0].Messages[0]
	if err := handle(ctx, rdb, job); err != nil {
		return errors.Join(err, rdb.Do(ctx, "XNACK", jobs, group, "FAIL", "IDS", 1, job.ID).Err())
	}
	return rdb.XAck(ctx, jobs, group, job.ID).Err()
}

// handle does a job: it notes it in the hash "done". It does no harm if that happens twice.
func handle(ctx context.Context, rdb *redis.Client, job redis.XMessage) error {
	if job.Values["task"] == "broken" {
		return fmt.Errorf("job %s is broken", job.ID)
	}
	return rdb.HSet(ctx, "done", job.ID, job.Values["task"]).Err()
}
