// The application for redsync, which is a lock and no queue. The jobs wait in a directory, and the workers take
// the lock for each. A worker exits if it finds that another one holds the lock too.
package main

import (
	"log"
	"os"
	"path/filepath"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"millrace/test/frameworks/apps/job"
)

func main() {
	server, err := redis.ParseURL(os.Getenv("REDIS_URL"))
	job.Check(err)
	mutex := redsync.New(goredis.NewPool(redis.NewClient(server))).NewMutex("jobs")
	if !job.IsWorker() {
		job.Produce(func(number, _ string, _ time.Duration) error {
			time.Sleep(10 * time.Millisecond) // so that the workers are at work when a leader is killed
			return os.WriteFile(job.Path(number+".waits"), nil, 0o600)
		})
		return
	}
	for ; ; time.Sleep(5 * time.Millisecond) {
		if err := mutex.Lock(); err != nil {
			log.Print(err)
			continue
		}
		job.Check(os.Mkdir(job.Path("locked"), 0o700))
		if waiting, _ := filepath.Glob(job.Path("*.waits")); len(waiting) > 0 {
			name := filepath.Base(waiting[0])
			job.Check(job.Run(name[:len(name)-len(".waits")], "plain", ""))
			job.Check(os.Remove(waiting[0]))
		}
		job.Check(os.Remove(job.Path("locked")))
		if _, err := mutex.Unlock(); err != nil {
			log.Print(err)
		}
	}
}
