package clients

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
)

func goRedisWorker(ctx context.Context, w worker, out io.Writer) error {
	var c redis.UniversalClient
	if w.mode == viaSentinel {
		o := &redis.FailoverOptions{MasterName: masterName, SentinelAddrs: w.addrs, SentinelPassword: labPassword, Password: labPassword}
		if w.tuned {
			o.DialerRetries = 1
		}
		c = redis.NewFailoverClient(o)
	} else {
		o := &redis.ClusterOptions{Addrs: w.addrs, Password: labPassword}
		if w.tuned {
			o.ClusterStateReloadInterval = 2 * time.Second
		}
		c = redis.NewClusterClient(o)
	}
	context.AfterFunc(ctx, func() { c.Close() }) // ends a read that waits
	return work(ctx, w, goRedis{c, w.key}, out)
}

func rueidisWorker(ctx context.Context, w worker, out io.Writer) error {
	o := rueidis.ClientOption{InitAddress: w.addrs, Password: labPassword}
	if w.mode == viaSentinel {
		o.Sentinel = rueidis.SentinelOption{MasterSet: masterName, Password: labPassword}
	}
	c, err := rueidis.NewClient(o)
	if err != nil {
		return err
	}
	defer c.Close()
	return work(ctx, w, rueidisQueue{c, w.key}, out)
}

// work does the job of w until ctx ends, and writes the same lines as the programs of other languages.
func work(ctx context.Context, w worker, q queue, out io.Writer) error {
	for n := 0; ctx.Err() == nil; n++ {
		var err error
		if w.role == produce {
			err = produceOne(ctx, q, strconv.Itoa(n), out)
		} else {
			err = consumeSome(ctx, q, out)
		}
		if err != nil && ctx.Err() == nil {
			fmt.Fprintln(out, "error:", err)
			time.Sleep(pause)
		}
	}
	return ctx.Err()
}

func produceOne(ctx context.Context, q queue, number string, out io.Writer) error {
	if err := q.add(ctx, number); err != nil {
		return err
	}
	fmt.Fprintln(out, number)
	time.Sleep(pause)
	return nil
}

func consumeSome(ctx context.Context, q queue, out io.Writer) error {
	entries, err := q.read(ctx, "worker", block)
	for _, e := range entries {
		fmt.Fprintln(out, e.value)
		err = errors.Join(err, q.ack(ctx, e.id))
	}
	return err
}
