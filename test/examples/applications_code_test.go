package examples

import (
	"context"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"
)

// The rest of this file is the Go code of docs/how-to/applications.md. TestApplicationsInGo keeps the two equal.

// declare may run at each start of the program.
func declare(ctx context.Context, rdb *redis.Client) error {
	if err := rdb.Do(ctx, "XPART", "CREATE", "mail", 4, "BY", "customer").Err(); err != nil {
		return err
	}
	err := rdb.XGroupCreate(ctx, "mail", "senders", "0").Err()
	if err != nil && !redis.HasErrorPrefix(err, "BUSYGROUP") {
		return err
	}
	return rdb.Do(ctx, "XGROUP", "CFGSET", "mail", "senders", "ACK-TIMEOUT", "30s",
		"BACKOFF", "5m,1h", "MAX-DELIVERIES", 5, "DEAD-LETTER", "{mail}:dead").Err()
}

func remind(ctx context.Context, rdb *redis.Client, customer string, delay time.Duration) error {
	delay = delay.Round(time.Millisecond) // a finer one is refused
	return rdb.Do(ctx, "XADD", "mail", "DELAY", delay.String(), "*", "customer", customer).Err()
}

// work handles one entry, which may be a retry. Call it in a loop.
func work(ctx context.Context, rdb *redis.Client, name string, send func(redis.XMessage) error) error {
	streams, err := rdb.XReadGroup(ctx, &redis.XReadGroupArgs{
		Group: "senders", Consumer: name, Streams: []string{"mail", ">"}, Count: 1, Block: 5 * time.Second,
	}).Result()
	if errors.Is(err, redis.Nil) {
		return nil
	}
	if err != nil {
		return err
	}
	entry := streams[0].Messages[0]
	if send(entry) != nil {
		return rdb.Do(ctx, "XNACK", "mail", "senders", "FAIL", "IDS", 1, entry.ID).Err()
	}
	return rdb.XAck(ctx, "mail", "senders", entry.ID).Err()
}
