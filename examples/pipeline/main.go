// Command pipeline is one stage of a pipeline of streams. Each entry of the first stream leads to exactly one
// entry of the second, even if workers and nodes die in between.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// The streams have the same tag in braces, so that one step can change both.
const (
	numbers = "{squares}:in"
	squares = "{squares}:out"
	group   = "square"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil && ctx.Err() == nil {
		fmt.Fprintln(os.Stderr, "pipeline:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	fs := flag.NewFlagSet("pipeline", flag.ContinueOnError)
	addr := fs.String("addr", "127.0.0.1:6379", "`addresses` of nodes, separated by commas")
	password := fs.String("password", "", "`password` of the cluster, if it has one")
	count := fs.Int("count", 0, "add the numbers from 1 to `n` first")
	name := fs.String("name", "worker", "`name` of this worker")
	if err := fs.Parse(args); err != nil {
		return err
	}
	rdb := connect(strings.Split(*addr, ","), *password)
	defer rdb.Close()
	if err := ensureGroup(ctx, rdb); err != nil {
		return err
	}
	if err := produce(ctx, rdb, numbers, 1, *count); err != nil {
		return err
	}
	return squarer(*name, 30*time.Second).Run(ctx, rdb)
}

// squarer returns a worker that squares numbers.
func squarer(name string, claimAfter time.Duration) *Stage {
	return &Stage{In: numbers, Out: squares, Group: group, Name: name, ClaimAfter: claimAfter, Transform: func(m redis.XMessage) (string, string) {
		n, _ := strconv.Atoi(fmt.Sprint(m.Values["number"]))
		return "square", strconv.Itoa(n * n)
	}}
}

// connect returns a client of all nodes. It does not repeat commands by itself, because Stage decides
// which ones may be repeated.
func connect(addrs []string, password string) redis.UniversalClient {
	return redis.NewClusterClient(&redis.ClusterOptions{
		Addrs: addrs, Password: password, MaxRedirects: 3,
		MaxRetries: -1, DialTimeout: 2 * time.Second, ReadTimeout: 10 * time.Second,
		ClusterStateReloadInterval: 2 * time.Second, // by default it would try a dead node for a minute
	})
}

// ensureGroup creates the first stream and its group if they do not exist.
func ensureGroup(ctx context.Context, rdb redis.UniversalClient) error {
	err := rdb.XGroupCreateMkStream(ctx, numbers, group, "0").Err()
	if err != nil && strings.HasPrefix(err.Error(), "BUSYGROUP") {
		return nil
	}
	return err
}
