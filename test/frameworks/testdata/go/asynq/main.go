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
