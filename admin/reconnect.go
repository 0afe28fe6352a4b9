package admin

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"millrace/resp"
)

const (
	// RetryTimeout is how long a tool repeats one step while a node or a leader is away.
	RetryTimeout = time.Minute
	// retryPause is the time between two tries.
	retryPause = 200 * time.Millisecond
	// idleTime is the pause after which a connection is checked before its next use.
	idleTime = 100 * time.Millisecond
)

// Persist calls try, and calls it again while again accepts its error. It returns the last error when ctx ends, or
// RetryTimeout after the first failure.
func Persist(ctx context.Context, again func(error) bool, try func() error) error {
	err := try()
	for since := time.Now(); again(err); err = try() {
		if time.Since(since) >= RetryTimeout {
			return fmt.Errorf("gave up after %v: %w", RetryTimeout, err)
		}
		select {
		case <-time.After(retryPause):
		case <-ctx.Done():
			return err
		}
	}
	return err
}

// Away reports whether err is one that the restart of a node can cause. It is [Passing] without the errors that another
// node would give too: a reply that cannot be parsed, and trouble with the bucket of tiered storage.
func Away(err error) bool {
	if _, malformed := errors.AsType[*resp.ProtocolError](err); malformed {
		return false
	}
	if Refused(err, "TRYAGAIN") {
		text := err.Error()
		return !strings.Contains(text, "bucket") && !strings.Contains(text, "segment") && !strings.Contains(text, "--tier")
	}
	return Passing(err)
}

// redialer is the state of a Conn that reconnects.
type redialer struct {
	ctx     context.Context
	dial    func() (*Conn, error)
	waiting func(cause error)
	stale   bool // the next try needs a new connection
	lastUse time.Time
	gaveUp  bool // the outage has outlasted RetryTimeout, so each further Repeat tries only once
	inTry   bool // Repeat is running, so a single command is not repeated
}

// Reconnect makes c outlast the restart of a node. From now on, all methods but Change and Pipeline repeat their commands
// as Repeat does, so the caller must send only commands that are safe to repeat.
//
// dial returns a connection that has logged in; c selects its database there again. waiting hears the first error of
// each outage. Nothing is repeated once ctx has ended.
func (c *Conn) Reconnect(ctx context.Context, dial func() (*Conn, error), waiting func(cause error)) {
	c.redial = &redialer{ctx: ctx, dial: dial, waiting: waiting, lastUse: time.Now()}
}

// Repeat calls try, which uses c. After an error that is [Away], it calls try again with a new connection, as [Persist]
// does. Without Reconnect, and within another Repeat, it calls try once.
func (c *Conn) Repeat(try func() error) error {
	r := c.redial
	if r == nil || r.inTry {
		return try()
	}
	r.inTry = true
	defer func() { r.inTry, r.lastUse = false, time.Now() }()
	if !r.stale && time.Since(r.lastUse) > idleTime {
		r.stale = c.closedByNode() // otherwise a write would be in doubt although no node has read it
	}
	told := r.gaveUp
	again := func(err error) bool { return Away(err) && !r.gaveUp }
	err := Persist(r.ctx, again, func() error {
		err := c.renew()
		if err == nil {
			err = try()
		}
		if !Away(err) || r.ctx.Err() != nil {
			return err
		}
		r.stale = true // also after a refusal, because this node may be the one that is cut off
		if !told {
			told = true
			r.waiting(err)
		}
		return err
	})
	r.gaveUp = Away(err)
	return err
}

// RepeatChange is Repeat for a try that changes something. If it fails after any try was in doubt, its error wraps ErrInDoubt.
// try learns whether an earlier one was in doubt.
func (c *Conn) RepeatChange(try func(inDoubt bool) error) error {
	inDoubt := false
	err := c.Repeat(func() error {
		err := try(inDoubt)
		inDoubt = inDoubt || errors.Is(err, ErrInDoubt)
		return err
	})
	if err != nil && inDoubt && !errors.Is(err, ErrInDoubt) {
		return fmt.Errorf("%w: %w", ErrInDoubt, err)
	}
	return err
}

// PipelineAgain is Pipeline for commands that are safe to repeat. It repeats all if one is refused because a node is away.
func (c *Conn) PipelineAgain(commands ...[]string) (replies []resp.Value, err error) {
	err = c.Repeat(func() error {
		replies, err = c.Pipeline(commands...)
		for _, v := range replies {
			if v.IsErr() && Away(Refusal(v.Str)) {
				return Refusal(v.Str)
			}
		}
		return err
	})
	return replies, err
}

// closedByNode reports whether the node has closed an idle connection. It may miss that.
func (c *Conn) closedByNode() bool {
	_ = c.nc.SetReadDeadline(time.Now().Add(time.Millisecond)) // it fails only on a closed connection, where Peek fails too
	_, err := c.in.Peek(1)
	_ = c.nc.SetReadDeadline(time.Time{})
	return !errors.Is(err, os.ErrDeadlineExceeded)
}

// renew replaces a stale connection.
func (c *Conn) renew() error {
	if !c.redial.stale {
		return nil
	}
	c.Close()
	next, err := c.redial.dial()
	if err != nil {
		return err
	}
	c.nc, c.in, c.replies, c.unhook = next.nc, next.in, next.replies, next.unhook
	if c.database != "" {
		if _, err := c.Do("SELECT", c.database); err != nil {
			return err
		}
	}
	c.redial.stale = false
	return nil
}

// LoadProducer begins the names under which millrace stream add gives its entries IDMP tokens.
const LoadProducer = "millrace-add:"
