package router

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"millrace/internal/base/level"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/router/internal/pubsub"
)

// PUBSUB answers for the whole cluster, because applications count their servers with it. The node that the client asks
// gets a part from each node, and merges them. A connection that sees one node gets only that node's part; see scope.go.

func pubsubContainer() line {
	sub := func(usage string, arity int, since, summary, complexity string, run handler) line {
		l := serverLine(usage, arity, 0, since, summary, run).inCategories("pubsub", "slow").costs(complexity)
		l.cmd.Level = level.PubSub
		return l
	}
	const ofActive, ofNamed = "O(N) for N channels with subscribers.", "O(N) for N named channels."
	return container("pubsub", command.PubSub, "2.8.0", "Commands about the subscriptions on all nodes.",
		sub("channels [pattern:pattern]", -2, "2.8.0", "Names the channels that have subscribers.", ofActive, runPubSubNames),
		sub("shardchannels [pattern:pattern]", -2, "7.0.0", "Names the sharded channels that have subscribers.", ofActive, runPubSubNames),
		sub("numpat", 2, "2.8.0", "Counts the patterns that have subscribers.", "O(N) for N patterns.", runPubSubNames),
		sub("numsub [channel...]", -2, "2.8.0", "Counts the subscribers of channels.", ofNamed, runPubSubCounts),
		sub("shardnumsub [shardchannel...]", -2, "7.0.0", "Counts the subscribers of sharded channels.", ofNamed, runPubSubCounts),
		helpLine("6.2.0", pubsubHelp),
	)
}

var pubsubHelp = []string{
	"PUBSUB <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
	"CHANNELS [<pattern>]",
	"    Names the channels that have subscribers on any node, or those of them that match.",
	"NUMPAT",
	"    Counts the different patterns that have subscribers.",
	"NUMSUB [<channel> ...]",
	"    Counts the subscribers of each channel on all nodes, without those of patterns.",
	"SHARDCHANNELS [<pattern>]",
	"    As CHANNELS, for sharded channels.",
	"SHARDNUMSUB [<shardchannel> ...]",
	"    As NUMSUB, for sharded channels.",
	"HELP",
	"    Shows this list.",
}

// MaxPubSubWords bounds the arguments of a subcommand of PUBSUB, because all nodes get them.
const MaxPubSubWords = 10_000

// PubSubPart returns this node's part of the reply to PUBSUB: an array of names, or of numbers of subscribers. words are
// the subcommand in lower case and its arguments.
func (r *Router) PubSubPart(words []string) resp.Value {
	kind := pubsub.Channel
	switch {
	case words[0] == "numpat":
		kind = pubsub.Pattern
	case strings.HasPrefix(words[0], "shard"):
		kind = pubsub.Sharded
	}
	if strings.HasSuffix(words[0], "numsub") {
		counts := make([]resp.Value, len(words)-1)
		for i, name := range words[1:] {
			counts[i] = resp.Int(int64(r.hub.Subscribers(kind, []byte(name))))
		}
		return resp.Array(counts...)
	}
	var pattern []byte
	if len(words) > 1 {
		pattern = append([]byte{}, words[1]...)
	}
	return nameList(r.hub.Names(kind, pattern))
}

// gatherPubSub answers the PUBSUB argv with what merge makes of the parts of all nodes.
func (c *conn) gatherPubSub(q *request, argv [][]byte, merge func(parts []resp.Value) resp.Value) {
	words := []string{strings.ToLower(string(argv[1]))}
	for _, w := range argv[2:] {
		words = append(words, string(w))
	}
	c.serially(q, func() ([]byte, error) {
		if c.r.pubsubParts == nil || c.scope.seesNode() {
			return encode(merge([]resp.Value{c.r.PubSubPart(words)}), q.proto), nil
		}
		ctx, cancel := context.WithTimeout(c.r.ctx, c.r.lim.Patience)
		defer cancel()
		parts := c.r.pubsubParts(ctx, words)
		if parts.IsErr() {
			return nil, fanout.Refusal(parts.Str)
		}
		return encode(merge(parts.Elems), q.proto), nil
	})
}

// PUBSUB CHANNELS [pattern], SHARDCHANNELS [pattern] and NUMPAT
func runPubSubNames(c *conn, q *request, argv [][]byte) {
	switch {
	case len(argv) > 3:
		c.refuse(q, badSubcommand(argv))
		return
	case len(argv) == 3 && len(argv[2]) > pubsub.MaxPatternBytes:
		c.refuse(q, pubsub.ErrLongName.Error())
		return
	}
	c.gatherPubSub(q, argv, func(parts []resp.Value) resp.Value {
		names := make(map[string]bool)
		for _, part := range parts {
			for _, name := range part.Elems {
				names[string(name.Str)] = true
			}
		}
		if q.cmd.Name == "pubsub|numpat" {
			return resp.Int(int64(len(names)))
		}
		return nameList(slices.Sorted(maps.Keys(names)))
	})
}

// PUBSUB NUMSUB [channel …] and SHARDNUMSUB [shardchannel …]
func runPubSubCounts(c *conn, q *request, argv [][]byte) {
	names := argv[2:]
	if len(names) > MaxPubSubWords {
		c.refuse(q, fmt.Sprintf("ERR The command names more than %d channels; send it in parts", MaxPubSubWords))
		return
	}
	c.gatherPubSub(q, argv, func(parts []resp.Value) resp.Value {
		out := make([]resp.Value, 0, 2*len(names))
		for i, name := range names {
			var sum int64
			for _, part := range parts {
				if i < len(part.Elems) {
					sum += part.Elems[i].Int
				}
			}
			out = append(out, resp.Bulk(name), resp.Int(sum))
		}
		return resp.Array(out...)
	})
}

func nameList(names []string) resp.Value {
	out := make([]resp.Value, len(names))
	for i, name := range names {
		out[i] = resp.BulkString(name)
	}
	return resp.Array(out...)
}
