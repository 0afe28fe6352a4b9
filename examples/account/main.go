// Command account keeps an account as a stream of events. Many processes may change the account at the same
// time, without a lock.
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

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "account:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	fs := flag.NewFlagSet("account", flag.ContinueOnError)
	addr := fs.String("addr", "127.0.0.1:6379", "`addresses` of nodes, separated by commas")
	password := fs.String("password", "", "`password` of the cluster, if it has one")
	if err := fs.Parse(args); err != nil {
		return err
	}
	if fs.NArg() < 1 || fs.NArg() > 2 {
		return fmt.Errorf("usage: account [-addr A,B,C] name [amount]")
	}
	rdb := connect(strings.Split(*addr, ","), *password)
	defer rdb.Close()
	a := &Account{Stream: "account:" + fs.Arg(0)}
	if fs.NArg() == 2 {
		amount, err := strconv.Atoi(fs.Arg(1))
		if err != nil {
			return err
		}
		if err := a.Change(ctx, rdb, amount); err != nil {
			return err
		}
	}
	if err := a.Refresh(ctx, rdb); err != nil {
		return err
	}
	fmt.Printf("%s has %d\n", fs.Arg(0), a.Balance)
	return nil
}

// connect returns a client of all nodes. It does not repeat commands by itself, because Account decides
// what may be repeated.
func connect(addrs []string, password string) redis.UniversalClient {
	return redis.NewClusterClient(&redis.ClusterOptions{
		Addrs: addrs, Password: password, MaxRedirects: 3,
		MaxRetries: -1, DialTimeout: 2 * time.Second, ReadTimeout: 10 * time.Second,
		ClusterStateReloadInterval: 2 * time.Second, // by default it would try a dead node for a minute
	})
}
