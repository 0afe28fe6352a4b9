package router

import (
	"fmt"
	"slices"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/format/database"
	"millrace/internal/format/op"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/dispatch"
	"millrace/router/fanout"
	"millrace/router/internal/pubsub"
	"millrace/state/generic"
)

// pubsubLines are the commands that subscribe and unsubscribe, and PUBSUB. PUBLISH is a command of the state machine.
func pubsubLines() []line {
	cmd := func(usage string, arity int, since, summary string, run handler) line {
		l := serverLine(usage, arity, command.NoScript, since, summary, run).inGroup(command.PubSub).inCategories("pubsub", "slow")
		l.cmd.Level = level.PubSub
		return l.costs("O(N) for N names.")
	}
	return []line{
		cmd("subscribe channel...", -2, "2.0.0", "Sends this connection the messages of channels.", subscribe(pubsub.Channel)),
		cmd("psubscribe pattern:pattern...", -2, "2.0.0", "Sends this connection the messages of the channels that match patterns.", subscribe(pubsub.Pattern)),
		cmd("ssubscribe shardchannel...", -2, "7.0.0", "Sends this connection the messages of sharded channels.", subscribe(pubsub.Sharded)),
		cmd("unsubscribe [channel...]", -1, "2.0.0", "Ends the subscriptions to the named channels, or to all.", unsubscribe(pubsub.Channel)),
		cmd("punsubscribe [pattern:pattern...]", -1, "2.0.0", "Ends the subscriptions to the named patterns, or to all.", unsubscribe(pubsub.Pattern)),
		cmd("sunsubscribe [shardchannel...]", -1, "7.0.0", "Ends the subscriptions to the named sharded channels, or to all.", unsubscribe(pubsub.Sharded)),
		pubsubContainer(),
	}
}

const (
	// followPatience is how long a shard may be out of reach before the node closes its subscribers. It is far more
	// than an election takes, because some clients never subscribe again.
	followPatience = 30 * time.Second
	// maxPace is how long the delivery of messages waits at a time for clients to take theirs, while memory is scarce.
	maxPace = 50 * time.Millisecond
)

func (r *Router) newHub(cfg *Config) *pubsub.Hub {
	memory := r.budget.account
	return pubsub.New(pubsub.Config{
		Backend: cfg.Backend, Leaders: cfg.Leaders, Informants: r.informants,
		Patience: followPatience, Idle: r.calls.Idle, Log: r.log, Forged: r.forgesEvent,
		// Subscriptions have as much memory again as the account. In it, they would keep it busy, and so hold up the large reads of all clients.
		MemoryBytes: int(memory.Limit()),
		Shards: func() (ids []uint32) {
			for _, s := range r.topology().Shards() {
				ids = append(ids, s.ID)
			}
			return ids
		},
		Pace: func() {
			for until := r.now() + int64(maxPace); memory.Busy() && r.now() < until; {
				time.Sleep(time.Millisecond)
			}
		},
	})
}

// PUBLISH channel message, and SPUBLISH. The reply is the number of receivers on this node, as in Redis Cluster.
func runPublish(c *conn, q *request, argv [][]byte) {
	if e := refusalOf(q.cmd, argv); e != nil {
		c.answer(q, *e)
		return
	}
	switch {
	case c.sock.SentinelOnly:
		c.refuse(q, textOnlyHello)
		return
	case c.r.forgesEvent(argv[1]):
		c.refuse(q, fmt.Sprintf(textForgedEvent, argv[1]))
		return
	}
	shard, err := c.r.locateSlot(channelSlot(q.db, argv[1]))
	if err != nil {
		c.fail(q, err)
		return
	}
	c.single(q, shard, call.Write, c.r.withReceivers(q.cmd, argv))
}

// channelSlot returns the slot whose log gets a message that no key comes with.
func channelSlot(db database.Number, channel []byte) uint16 {
	if db != 0 {
		return db.Slot()
	}
	return kv.Slot(channel)
}

// withReceivers returns the words that a shard gets for a PUBLISH or SPUBLISH.
func (r *Router) withReceivers(cmd *command.Command, argv [][]byte) [][]byte {
	return generic.WithReceivers(cmd, argv, r.hub.Receivers(argv[1], cmd.Name == "spublish"))
}

// sealMessages gives each queued PUBLISH of an EXEC the words for its shard.
func (r *Router) sealMessages(db database.Number, queue []queued) {
	var slot uint16
	known := false
	for i := range queue {
		if it := &queue[i]; generic.Publishes(it.cmd) {
			if !known {
				slot, known = slotWithoutKeys(db, queue)
			}
			it.argv, it.sealed, it.slot = r.withReceivers(it.cmd, it.argv), call.Write, slot
		}
	}
}

const textNotFollowing = "CLUSTERDOWN A shard has no leader that answers, so messages could be missed. The connection is closed."

// subscribe returns the handler of SUBSCRIBE, PSUBSCRIBE or SSUBSCRIBE. The subscriptions count at once, because some clients
// do not wait for the reply. Their messages wait behind it in the pipeline.
func subscribe(kind pubsub.Kind) handler {
	return func(c *conn, q *request, argv [][]byte) {
		switch {
		case q.inExec: // it has a reply for each name
			c.refuse(q, textNotInMulti)
			return
		case !c.r.awaitShards():
			c.refuse(q, textNoSlot)
			return
		}
		s := c.subscriber()
		err := c.hub().Subscribe(s, kind, argv[1:], func(reply []byte, ready <-chan struct{}) {
			q.mute = false // a push, which CLIENT REPLY does not suppress
			if isClosed(ready) {
				c.finish(q, reply, nil)
				return
			}
			c.serially(q, func() ([]byte, error) { return c.awaitFollowing(q, reply, ready) })
		})
		if err != nil {
			c.refuse(q, err.Error())
			return
		}
		c.noteSubscriptions()
		// Router.review may have come between the check and the subscription. It has seen all earlier ones.
		u := c.session.current()
		revoked := func(name []byte) bool { return !u.MayHear(name, kind == pubsub.Pattern) }
		if u != nil && !u.Unlimited() && slices.ContainsFunc(argv[1:], revoked) {
			c.endIfRevoked(u)
		}
	}
}

func isClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

// awaitFollowing returns the reply to a SUBSCRIBE once the node follows all shards. It runs in the writer.
func (c *conn) awaitFollowing(q *request, reply []byte, ready <-chan struct{}) ([]byte, error) {
	until := c.r.now() + int64(c.r.lim.Patience)
	if c.pipe.sleep(c.r.lim.Patience/5, ready); !isClosed(ready) && c.awaitShardsWork(until) {
		c.pipe.sleep(c.r.lim.Patience, ready)
	}
	if isClosed(ready) {
		return reply, nil
	}
	c.hub().Leave(c.session.subscriber.Load())
	c.pipe.endAfter(q)
	return nil, fanout.Refusal(textNotFollowing)
}

// awaitShardsWork waits until each shard has answered a read, and so has run the records that were under way. It reports false
// if one has not answered by a deadline, and is not working either. It runs in the writer.
func (c *conn) awaitShardsWork(deadline int64) bool {
	r := (&request{c: c, proto: 3}).newRound(c.r.everyShard(call.Read, op.Keyspace())...)
	return c.pipe.await(r, dispatch.Limits{Deadline: deadline, Grace: progressGrace}) && r.err() == nil
}

// unsubscribe returns the handler of UNSUBSCRIBE, PUNSUBSCRIBE or SUNSUBSCRIBE.
func unsubscribe(kind pubsub.Kind) handler {
	return func(c *conn, q *request, argv [][]byte) {
		if q.inExec { // it has a reply for each name
			c.refuse(q, textNotInMulti)
			return
		}
		q.mute = false
		c.hub().Unsubscribe(c.subscriber(), kind, argv[1:], func(reply []byte) { c.finish(q, reply, nil) })
		c.noteSubscriptions()
	}
}

// subscriber returns the connection's subscriber, which it makes at the first call.
func (c *conn) subscriber() *pubsub.Subscriber {
	s := c.session.subscriber.Load()
	if s == nil {
		s = pubsub.NewSubscriber(messageSink{c.pipe}, c.session.proto)
		c.session.subscriber.Store(s)
	}
	return s
}

// noteSubscriptions notes the memory of the subscriptions, which CLIENT LIST shows.
func (c *conn) noteSubscriptions() {
	bytes := c.session.subscriber.Load().Bytes()
	c.pipe.account(func(m *memUsage) { m.subscribedBytes = bytes })
}

// dropSubscriptions ends all subscriptions without a reply.
func (c *conn) dropSubscriptions() {
	c.hub().Leave(c.session.subscriber.Swap(nil))
	c.pipe.account(func(m *memUsage) { m.subscribedBytes = 0 })
}

// onlyListens reports whether the connection is in the subscribed mode of RESP2, in which replies must look like messages.
func (s *session) onlyListens() bool { return s.proto == 2 && s.subscriber.Load().Active() }

// allowedWhileListening are the commands of that mode.
var allowedWhileListening = map[string]bool{
	"subscribe": true, "psubscribe": true, "ssubscribe": true, "unsubscribe": true, "punsubscribe": true, "sunsubscribe": true,
	"ping": true, "quit": true, "reset": true,
}

func textOnlyListens(cmd *command.Command) []byte {
	return []byte("ERR Can't execute '" + cmd.Name + "': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context")
}

// listeningPong is the reply to a PING in that mode.
func listeningPong(argv [][]byte) resp.Value {
	message := []byte{}
	if len(argv) > 1 {
		message = argv[1]
	}
	return resp.Array(resp.BulkString("pong"), resp.Bulk(message))
}
