package generic

import (
	"fmt"
	"strconv"

	"millrace/internal/base/level"
	"millrace/internal/base/limit"
	"millrace/internal/format/feed"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// PUBLISH channel message: hands a message to the subscribers of all nodes, once its call is committed. It changes no key.
// The state machine knows no subscriber, so it answers 0. Only scripts run it in this form; the router sends _PUBLISH.
var (
	publish  = publishCommand("publish", "channel message", "2.0.0", "O(N+M) for N subscribers of the channel and M patterns.", false)
	spublish = publishCommand("spublish", "shardchannel message", "7.0.0", "O(N) for N subscribers of the channel.", true)
)

// _PUBLISH channel message receivers: is PUBLISH that answers the number which the router has counted.
var (
	countedPublish  = countedForm(publish)
	countedSpublish = countedForm(spublish)
)

// maxPublished bounds the bytes that one call may publish, because they travel in one reply. Only a script can reach it.
func maxPublished(featureLevel uint8) int {
	return max(2*call.MaxBytes, limit.At(featureLevel).MultiBytes)
}

var errLongChannel = resp.Err(fmt.Sprintf("ERR The name of a channel has at most %d bytes", feed.MaxChannel))

func publishCommand(name, usage, since, complexity string, sharded bool) keyspace.Command {
	summary := "Sends a message to the subscribers of a channel."
	if sharded {
		summary = "Sends a message to the subscribers of a sharded channel."
	}
	return keyspace.Command{
		Name: name, Arity: 3, Flags: command.Write | command.Loading | command.Stale | command.Fast,
		Usage:      usage,
		Categories: []string{"pubsub", "fast"},
		Since:      since, Group: command.PubSub, Level: level.PubSub,
		Summary:    summary,
		Complexity: complexity,
		Check:      checkPublish,
		Work:       keyspace.Work{Fixed: 10}, // it touches no key; these are the operations of any call
		Run:        func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return runPublish(tx, argv, sharded) },
	}
}

func countedForm(c keyspace.Command) keyspace.Command {
	c.Name, c.Arity, c.Usage = "_"+c.Name, 4, c.Usage+" receivers:int"
	c.Flags |= command.Internal
	return c
}

func checkPublish(argv [][]byte) *resp.Value {
	if len(argv[1]) > feed.MaxChannel {
		return &errLongChannel
	}
	return nil
}

func runPublish(tx *keyspace.Tx, argv [][]byte, sharded bool) (resp.Value, error) {
	if refusal := checkPublish(argv); refusal != nil {
		return *refusal, nil
	}
	size := len(argv[1]) + len(argv[2])
	if most := maxPublished(tx.Level); tx.PublishedBytes+size > most {
		return resp.Err(fmt.Sprintf("ERR A script may publish at most %d MiB", most>>20)), nil
	}
	if err := tx.StepWrite(size); err != nil {
		return resp.Value{}, err
	}
	tx.PublishedBytes += size
	tx.Store.Published = feed.Append(tx.Store.Published, feed.Message{Sharded: sharded, Channel: argv[1], Payload: argv[2]})
	var receivers int64
	if len(argv) > 3 {
		receivers, _ = command.ParseInt(argv[3])
	}
	return resp.Int(receivers), nil
}

// Publishes reports whether c is PUBLISH or SPUBLISH, in either form. The channel is its first argument.
func Publishes(c *command.Command) bool { return c.Group == command.PubSub && c.Is(command.Write) }

// WithReceivers returns the arguments that make a shard run the PUBLISH or SPUBLISH argv, and answer receivers.
func WithReceivers(c *command.Command, argv [][]byte, receivers int) [][]byte {
	return [][]byte{[]byte("_" + c.Name), argv[1], argv[2], strconv.AppendInt(nil, int64(receivers), 10)}
}
