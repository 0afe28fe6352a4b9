package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// retryPause is the wait after a failure. A failed leader is replaced within seconds.
const retryPause = 100 * time.Millisecond

// errFunds is the error of a change that would make the balance negative.
var errFunds = errors.New("the balance is too low")

// Account is an account as far as its events have been read. The stream of events is the only thing
// that is stored. One goroutine uses an Account; any number of Accounts may have the same stream.
type Account struct {
	Stream  string
	Balance int
	last    string // ID of the last event that is in Balance; empty: none
}

// Refresh reads the events that are new since the last call.
func (a *Account) Refresh(ctx context.Context, rdb redis.UniversalClient) error {
	for {
		from := "-"
		if a.last != "" {
			from = "(" + a.last
		}
		events, err := rdb.XRangeN(ctx, a.Stream, from, "+", 1000).Result()
		if err != nil || len(events) == 0 {
			return err
		}
		for _, e := range events {
			amount, err := strconv.Atoi(fmt.Sprint(e.Values["amount"]))
			if err != nil {
				return fmt.Errorf("event %s: %w", e.ID, err)
			}
			a.Balance += amount
			a.last = e.ID
		}
	}
}

// Change adds an event with a positive or a negative amount. It returns errFunds if the balance is too low.
// The event is added only if the balance that this decision is based on is still the balance.
func (a *Account) Change(ctx context.Context, rdb redis.UniversalClient, amount int) error {
	producer := rand.Text()
	for {
		if err := a.Refresh(ctx, rdb); err != nil {
			if err := pause(ctx, err); err != nil {
				return err
			}
			continue
		}
		if a.Balance+amount < 0 {
			return errFunds
		}
		added, err := a.append(ctx, rdb, producer, amount)
		if added || err != nil {
			return err
		}
	}
}

// append adds an event behind the last one that this Account has read. It returns false if there are
// others by now.
func (a *Account) append(ctx context.Context, rdb redis.UniversalClient, producer string, amount int) (added bool, err error) {
	last := a.last
	if last == "" {
		last = "0-0"
	}
	for {
		// If the outcome is unknown, the same words are sent again. With IDMP, the event is not added
		// twice, and an event that was added is not mistaken for one of somebody else.
		err := rdb.Do(ctx, "XADD", a.Stream, "IDMP", producer, "1", "IFLAST", last, "*",
			"amount", amount, "balance", a.Balance+amount).Err()
		if err == nil {
			return true, nil
		}
		if strings.HasPrefix(err.Error(), "WRONGLAST ") {
			return false, nil
		}
		if err := pause(ctx, err); err != nil {
			return false, err
		}
	}
}

// pause waits before a command is sent again. It returns an error if that would be of no use: the server has
// rejected the command itself, or ctx has ended.
func pause(ctx context.Context, err error) error {
	for _, code := range []string{"ERR ", "WRONGTYPE ", "NOAUTH ", "WRONGPASS ", "NOPERM ", "FENCED "} {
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
