// Command jobs is a producer and a worker with go-redis that outlast the loss of a node.
// docs/how-to/applications.md explains it.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	group      = "workers"
	claimAfter = 5 * time.Second // must be longer than the work on one batch
	patience   = time.Minute     // must be shorter than the 100 s for which a stream knows an IDMP token
)

// passing matches the errors that say "not done", and INDOUBT, which says "unknown".
var passing = regexp.MustCompile(`^(CLUSTERDOWN|TRYAGAIN|OVERLOADED|NOSPACE|INDOUBT) `)

// ctx never ends, so that a signal does not cut a command short.
var ctx = context.Background()

type queue struct {
	stream string
	nodes  []*redis.Client // the first is in use
}

func main() {
	if len(os.Args) != 5 || os.Args[3] != "produce" && os.Args[3] != "work" {
		log.Fatal("usage: jobs HOST:PORT,... STREAM produce COUNT | work NAME")
	}
	stopping, stop := signal.NotifyContext(ctx, syscall.SIGTERM, os.Interrupt)
	defer stop()
	q := &queue{stream: os.Args[2]}
	for addr := range strings.SplitSeq(os.Args[1], ",") {
		// MaxRetries turns the library's own repetition off, because it would also repeat a plain XADD.
		q.nodes = append(q.nodes, redis.NewClient(&redis.Options{Addr: addr, Password: os.Getenv("REDISCLI_AUTH"),
			MaxRetries: -1, DialerRetries: 1, DialTimeout: 2 * time.Second, ReadTimeout: 20 * time.Second}))
	}
	if os.Args[3] == "work" {
		q.work(stopping, os.Args[4])
	} else if count, err := strconv.Atoi(os.Args[4]); err == nil {
		q.produce(stopping, count)
	} else {
		log.Fatal(err)
	}
}

// repeat sends a command to one node after the other until one answers it, and ends the program
// if the command is refused. The command must be harmless if it is done twice.
func repeat[C redis.Cmder](q *queue, send func(*redis.Client) C) C {
	for deadline := time.Now().Add(patience); ; time.Sleep(200 * time.Millisecond) {
		cmd := send(q.nodes[0])
		err := cmd.Err()
		if err == nil || errors.Is(err, redis.Nil) || redis.HasErrorPrefix(err, "BUSYGROUP") {
			return cmd // BUSYGROUP: the group exists already
		}
		_, replied := errors.AsType[redis.Error](err)
		if replied && !passing.MatchString(err.Error()) || time.Now().After(deadline) {
			log.Fatal(err)
		}
		log.Print("repeating after: ", err)
		q.nodes = append(q.nodes[1:], q.nodes[0])
	}
}

// produce adds the jobs 1 to count. With IDMP, the server adds a repeated job only once.
func (q *queue) produce(stopping context.Context, count int) {
	producer, n := rand.Text(), 0
	for n < count && stopping.Err() == nil {
		n++
		job := &redis.XAddArgs{Stream: q.stream, ProducerID: producer, IdempotentID: strconv.Itoa(n), Values: []any{"job", n}}
		repeat(q, func(c *redis.Client) *redis.StringCmd { return c.XAdd(ctx, job) })
	}
	fmt.Println("produced", n)
}

// work takes abandoned jobs and new ones in turn. After a signal it finishes the jobs that it holds.
func (q *queue) work(stopping context.Context, name string) {
	repeat(q, func(c *redis.Client) *redis.StatusCmd { return c.XGroupCreateMkStream(ctx, q.stream, group, "0") })
	claim := &redis.XAutoClaimArgs{Stream: q.stream, Group: group, Consumer: name, MinIdle: claimAfter, Start: "0-0", Count: 16}
	read := &redis.XReadGroupArgs{Streams: []string{q.stream, ">"}, Group: group, Consumer: name, Block: time.Second, Count: 16}
	for stopping.Err() == nil {
		var jobs []redis.XMessage
		jobs, claim.Start = repeat(q, func(c *redis.Client) *redis.XAutoClaimCmd { return c.XAutoClaim(ctx, claim) }).Val()
		for _, s := range repeat(q, func(c *redis.Client) *redis.XStreamSliceCmd { return c.XReadGroup(ctx, read) }).Val() {
			jobs = append(jobs, s.Messages...)
		}
		for _, job := range jobs {
			fmt.Println("job", job.Values["job"]) // the work; it comes before XACK, so that a crash loses no job
			repeat(q, func(c *redis.Client) *redis.IntCmd { return c.XAck(ctx, q.stream, group, job.ID) })
		}
	}
}
