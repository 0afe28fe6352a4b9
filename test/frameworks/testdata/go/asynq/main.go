// The application for asynq.
package main

import (
	"context"
	"os"
	"time"

	"github.com/hibiken/asynq"

	"millrace/test/frameworks/apps/job"
)

func main() {
	server, err := asynq.ParseRedisURI(os.Getenv("REDIS_URL"))
	job.Check(err)
	if job.IsWorker() {
		worker := asynq.NewServer(server, asynq.Config{
			Concurrency:              4,
			DelayedTaskCheckInterval: time.Second,
			RetryDelayFunc:           func(int, error, *asynq.Task) time.Duration { return time.Second },
		})
		job.Check(worker.Run(asynq.HandlerFunc(func(_ context.Context, t *asynq.Task) error {
			return job.Run(string(t.Payload()), t.Type())
		})))
		return
	}
	client := asynq.NewClient(server)
	job.Produce(func(number, kind string) error {
		var options []asynq.Option
		if kind == "delayed" {
			options = append(options, asynq.ProcessIn(time.Second))
		}
		_, err := client.Enqueue(asynq.NewTask(kind, []byte(number)), options...)
		return err
	})
}
