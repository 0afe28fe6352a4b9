package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	retryPause = 100 * time.Millisecond // after a failure; a failed leader is replaced within seconds
	batch      = 16
	blockFor   = time.Second
)

// Stage is one worker of a stage of a pipeline. It takes entries from one stream and adds a result for each
// to another stream. Both names must have the same {tag}.
type Stage struct {
	In, Out, Group string
	Name           string // of this worker
	// ClaimAfter is the time after which this worker takes over an entry that another one has not finished.
	ClaimAfter time.Duration
	// Transform returns the field and the value of the result. It may run more than once for an entry, but only one
	// result is added.
	Transform func(redis.XMessage) (field, value string)
}

// Run works until ctx ends, or until the server rejects a command for good.
func (s *Stage) Run(ctx context.Context, rdb redis.UniversalClient) error {
	for ctx.Err() == nil {
		// The reply has entries that others have left unfinished, and new ones.
		res, err := rdb.XReadGroup(ctx, &redis.XReadGroupArgs{
			Group: s.Group, Consumer: s.Name, Streams: []string{s.In, ">"}, Count: batch, Block: blockFor, Claim: s.ClaimAfter,
		}).Result()
		if err != nil {
			if errors.Is(err, redis.Nil) {
				continue
			}
			if err := pause(ctx, err); err != nil {
				return err
			}
			continue
		}
		for _, m := range res[0].Messages {
			if err := s.finish(ctx, rdb, m); err != nil {
				return err
			}
		}
	}
	return nil
}

// finish acknowledges an entry and adds its result, both in one step.
func (s *Stage) finish(ctx context.Context, rdb redis.UniversalClient, m redis.XMessage) error {
	field, value := s.Transform(m)
	for {
		err := rdb.Do(ctx, "XACKADD", s.In, s.Group, s.Name, "IDS", 1, m.ID, "ADD", s.Out, "*", "FIELDS", 1, field, value).Err()
		switch {
		case err == nil:
			return nil
		case strings.HasPrefix(err.Error(), "NOTPENDING "):
			// An attempt before this one has succeeded, although its reply was lost. Or this worker was too slow,
			// and another one has taken over the entry. In both cases there is nothing left to do.
			return nil
		}
		if err := pause(ctx, err); err != nil {
			return err
		}
	}
}

// produce adds the numbers from first to last, each of them once.
func produce(ctx context.Context, rdb redis.UniversalClient, stream string, first, last int) error {
	producer := rand.Text()
	for n := first; n <= last; {
		// The number is also the idempotent ID. So an XADD whose outcome is unknown may be sent again.
		err := rdb.Do(ctx, "XADD", stream, "IDMP", producer, n, "*", "number", n).Err()
		if err == nil {
			n++
			continue
		}
		if err := pause(ctx, err); err != nil {
			return fmt.Errorf("number %d: %w", n, err)
		}
	}
	return nil
}

// pause waits before a command is sent again. It returns an error if that would be of no use: the server has
// rejected the command itself, or ctx has ended.
func pause(ctx context.Context, err error) error {
	for _, code := range []string{"ERR ", "WRONGTYPE ", "CROSSSLOT ", "NOGROUP ", "NOAUTH ", "WRONGPASS ", "NOPERM "} {
		if strings.HasPrefix(err.Error(), code) {
			return err
		}
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(retryPause):
		return nil
	}
}
