// The application for asynq.
package main

import (
	"context"
	"os"
	"strings"
	"time"

	"github.com/hibiken/asynq"

	"millrace/test/frameworks/apps/job"
)

func findServer() (asynq.RedisConnOpt, error) {
	if addrs := os.Getenv("SENTINELS"); addrs != "" {
		return asynq.RedisFailoverClientOpt{MasterName: "mymaster", SentinelAddrs: strings.Split(addrs, ","), DB: 1}, nil
	}
	return asynq.ParseRedisURI(os.Getenv("REDIS_URL"))
}

func main() {
	server, err := findServer()
	job.Check(err)
	if job.IsWorker() {
		worker := asynq.NewServer(server, asynq.Config{
			Concurrency:              4,
			DelayedTaskCheckInterval: time.Second,
			RetryDelayFunc:           func(int, error, *asynq.Task) time.Duration { return time.Second },
		})
		job.Check(worker.Run(asynq.HandlerFunc(func(_ context.Context, t *asynq.Task) error {
			number, data, _ := strings.Cut(string(t.Payload()), " ")
			return job.Run(number, t.Type(), data)
		})))
		return
	}
	client := asynq.NewClient(server)
	job.Produce(func(number, kind string, delay time.Duration) error {
		_, err := client.Enqueue(asynq.NewTask(kind, []byte(number+" "+job.Payload(number))), asynq.ProcessIn(delay))
		return err
	})
}
