// Package shop stands for your application. Its tests run against real Millrace nodes.
package shop

import (
	"context"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"
)

// PlaceOrder adds an order to the stream "orders". It tries again after an error, also if the first attempt may have
// been done: with IDMP the server remembers the order's number, and adds no second entry for it.
func PlaceOrder(ctx context.Context, client redis.UniversalClient, number, item string) (err error) {
	for range 50 {
		if err = client.Do(ctx, "XADD", "orders", "IDMP", "shop", number, "*", "number", number, "item", item).Err(); err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(200 * time.Millisecond):
		}
	}
	return fmt.Errorf("order %s: %w", number, err)
}
