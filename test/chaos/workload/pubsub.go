package workload

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"millrace/resp"
	"millrace/test/chaos/check"
	"millrace/test/chaos/client"
)

const (
	publishEvery = 20 * time.Millisecond
	listenEvery  = 30 * time.Millisecond
	// hearPatience is how long a subscriber may lack a message at the end of an era. A node closes its subscribers sooner.
	hearPatience = 45 * time.Second
)

// runChannels starts a publisher for each shard, and a subscriber of all their channels on each node.
func (e *Era) runChannels(writer, reader func(func(context.Context, uint64))) {
	channels := map[string]*check.Channel{}
	for i, sh := range e.env.Slots {
		c := check.NewChannel(e.env.Book.Problems, e.env.name(fmt.Sprintf("news-%d-%d", e.number, i), sh))
		channels[c.Name] = c
		writer(func(ctx context.Context, id uint64) { e.publish(ctx, id, c) })
	}
	for node := range e.env.Addrs {
		reader(func(ctx context.Context, id uint64) {
			l := listener{Era: e, channels: channels, subscriber: e.env.session(id, node), reader: e.env.session(id, node+1)}
			l.subscriber.only = true
			defer l.reader.drop()
			for ctx.Err() == nil {
				l.listen(ctx)
				l.subscriber.fail(ctx)
			}
		})
	}
}

// publish sends numbers to a channel. Each even one goes in a transaction that also stores it under the channel's name.
func (e *Era) publish(ctx context.Context, id uint64, ch *check.Channel) {
	s := e.env.session(id, int(id%uint64(len(e.env.Addrs))))
	defer s.drop()
	for c := s.get(ctx); c != nil; c = s.get(ctx) {
		n := ch.Begin()
		number := strconv.Itoa(n)
		commands := [][]string{{"PUBLISH", ch.Name, number}}
		if n%2 == 0 { // GT, because a write in doubt may come late
			commands = [][]string{{"MULTI"}, commands[0], {"ZADD", ch.Name, "GT", number, "last"}, {"EXEC"}}
		}
		outcome := lastOutcome(c, commands)
		if ch.End(n, outcome); outcome != client.Replied {
			s.fail(ctx)
		}
		sleep(ctx, publishEvery)
	}
}

// lastOutcome sends commands and returns the outcome of the last. An error that tells the result counts as a refusal.
func lastOutcome(c *client.Conn, commands [][]string) (o client.Outcome) {
	if c.Send(commands...) != nil {
		return client.Unknown
	}
	var v resp.Value
	for range commands {
		v, o, _ = c.Receive()
	}
	if o == client.Replied && v.IsErr() {
		return client.Refused
	}
	return o
}

// listener is a client that subscribes to all channels of an era.
type listener struct {
	*Era
	channels   map[string]*check.Channel
	subscriber *session
	reader     *session // reads the writes that came with messages
}

// listen subscribes, and checks the messages until the connection fails, or until ctx has ended and none is missing.
func (l *listener) listen(ctx context.Context) {
	c := l.subscriber.get(ctx)
	if c == nil {
		return
	}
	subs := map[string]*check.Subscription{}
	for name := range l.channels {
		if c.Send([]string{"SUBSCRIBE", name}) != nil || !l.hearUntil(ctx, c, subs, "subscribe") {
			return
		}
		subs[name] = l.channels[name].Subscribed()
	}
	l.verdicts.Messages.Subscriptions.Add(1)
	for lastRunning := time.Now(); c.Send([]string{"PING"}) == nil && l.hearUntil(ctx, c, subs, "pong"); time.Sleep(listenEvery) {
		if ctx.Err() == nil {
			lastRunning = time.Now()
			continue
		}
		name, n, lacks := firstMissing(subs)
		if lacks && time.Since(lastRunning) < hearPatience {
			continue
		}
		if lacks {
			l.env.Book.Add("M1", "%s: a subscriber of node %d is still connected, and lacks the acked message %d", name, c.Node+1, n)
		}
		return
	}
}

func firstMissing(subs map[string]*check.Subscription) (channel string, n int, ok bool) {
	for channel, s := range subs {
		if n, ok := s.Missing(); ok {
			return channel, n, true
		}
	}
	return "", 0, false
}

// hearUntil checks messages up to a reply that begins with a word. It returns false if the connection fails before.
func (l *listener) hearUntil(ctx context.Context, c *client.Conn, subs map[string]*check.Subscription, word string) bool {
	stored, storedIn := -1, ""
	for {
		v, o, _ := c.Receive()
		switch {
		case o != client.Replied:
			return false
		case len(v.Elems) > 0 && string(v.Elems[0].Str) == word:
			if stored >= 0 {
				l.checkStored(ctx, storedIn, stored)
			}
			return true
		case len(v.Elems) != 3 || string(v.Elems[0].Str) != "message" || subs[string(v.Elems[1].Str)] == nil:
			l.env.Book.Add("reply", "a subscriber of node %d got %v", c.Node+1, v)
			return false
		}
		name := string(v.Elems[1].Str)
		n, err := strconv.Atoi(string(v.Elems[2].Str))
		if err != nil {
			n = -1 // which nobody has sent
		}
		subs[name].Hear(n)
		l.verdicts.Messages.Heard.Add(1)
		if n%2 == 0 {
			stored, storedIn = n, name
		}
	}
}

// checkStored checks that the write which came with message n can be read.
func (l *listener) checkStored(ctx context.Context, name string, n int) {
	c := l.reader.get(ctx)
	if c == nil {
		return
	}
	v, o, _ := c.Do("ZSCORE", name, "last")
	if o != client.Replied {
		l.reader.fail(ctx)
		return
	}
	if last, err := strconv.Atoi(string(v.Str)); err != nil || last < n {
		l.env.Book.Add("M2", "%s: message %d was heard, and then its transaction's write read as %v", name, n, v)
	}
	l.verdicts.Messages.Readable.Add(1)
}
