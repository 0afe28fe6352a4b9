package abuse

import (
	"fmt"
	"strings"
	"sync"

	"millrace/node"
)

// pattern is one way to ask for more memory than a node has.
type pattern struct {
	name    string
	short   bool // part of the short form
	long    bool // its calls take the largest budget, so others may wait for longer than slowest
	clients int  // connections at a time; one that was closed comes again
	run     func(e *enemy)
	port    func(at node.Addresses, i int) string // another port than that for clients
}

// word returns a word of n bytes, at most 64 MiB. All words share their memory, so that the enemies take
// little of the machine on which the nodes run.
func word(n int) string { return longestWord()[:n] }

var longestWord = sync.OnceValue(func() string { return strings.Repeat("w", 64<<20) })

var emptyWords = sync.OnceValue(func() string { return strings.Repeat("$0\r\n\r\n", 1<<20-2) })

var longHeaders = sync.OnceValue(func() string { return strings.Repeat("X-Long: "+word(1000)+"\r\n", 2000) })

var zeros = sync.OnceValue(func() string { return strings.Repeat("\x00", 1<<20) })

// unread makes a pattern of a pipeline whose replies nobody reads.
func unread(n int, words func(e *enemy) []string) func(e *enemy) {
	return func(e *enemy) {
		e.send(n, words(e)...)
		e.stay()
	}
}

var patterns = []*pattern{
	{name: "exec-of-ranges", short: true, long: true, clients: 12, run: func(e *enemy) {
		e.send(1, "MULTI")
		e.send(200, "XRANGE", e.name("stream"), "-", "+")
		e.send(1, "XADD", e.name("stream"), "*", "f", "v")
		e.send(1, "EXEC")
		e.read()
	}},
	{name: "greedy-scripts", short: true, long: true, clients: 6, run: func(e *enemy) {
		e.send(1, "EVAL", "local t = {} for i = 1, 1e9 do t[i] = {i} end", "1", e.name("stream"))
		e.send(1, "EVAL", "local s = ('x'):rep(1e5) for i = 1, 1e9 do redis.call('set', '{' .. KEYS[1] .. '}' .. i, s) end", "1", e.name("stream"))
		e.read()
	}},
	{name: "exec-of-writes", long: true, clients: 6, run: func(e *enemy) {
		e.send(1, "MULTI")
		e.send(200, "SETRANGE", "{"+e.name("stream")+"}string", "16000000", "x")
		e.send(1, "EXEC")
		e.read()
	}},
	{name: "exec-of-reads", clients: 12, run: func(e *enemy) {
		e.send(1, "MULTI")
		e.send(200, "XRANGE", e.name("stream"), "-", "+")
		e.send(1, "EXEC")
		e.read()
	}},
	{name: "pending-again", short: true, clients: 6, run: unread(100, func(e *enemy) []string {
		return []string{"XREADGROUP", "GROUP", group, member, "STREAMS", e.name("stream"), "0"}
	})},
	{name: "pending-again-read", clients: 6, run: func(e *enemy) {
		e.send(100, "XREADGROUP", "GROUP", group, member, "STREAMS", e.name("stream"), "0")
		e.read()
	}},
	{name: "half-words", short: true, clients: 60, run: func(e *enemy) {
		e.raw("*2\r\n$3\r\nGET\r\n$16000000\r\n", word(15_900_000))
		e.stay()
	}},
	{name: "half-words-of-64MiB", clients: 12, run: func(e *enemy) {
		e.raw("*2\r\n$3\r\nGET\r\n$67108864\r\n", word(67_000_000))
		e.stay()
	}},
	{name: "many-half-words", short: true, clients: 1500, run: func(e *enemy) {
		e.raw("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$100000\r\n", word(60_000))
		e.stay()
	}},
	{name: "names", short: true, clients: 12, run: func(e *enemy) {
		e.send(1, "CLIENT", "SETNAME", word(12<<20))
		e.read()
	}},
	{name: "unread-ranges", short: true, clients: 40, run: unread(20, func(e *enemy) []string {
		return []string{"XRANGE", e.name("stream"), "-", "+"}
	})},
	{name: "sipped-ranges", clients: 40, run: func(e *enemy) {
		e.send(20, "XRANGE", e.name("stream"), "-", "+")
		e.sip()
	}},
	{name: "ranges-of-little", clients: 40, run: unread(20, func(e *enemy) []string {
		return []string{"XRANGE", e.name("little"), "-", "+"}
	})},
	{name: "idle-clients", short: true, clients: 3000, run: (*enemy).stay},
	{name: "idle-everywhere", short: true, clients: 3000, run: (*enemy).stay, port: func(at node.Addresses, i int) string {
		return []string{at.HTTP, at.Gossip, at.Peer}[i/3%3]
	}},
	{name: "http-headers", clients: 300, port: func(at node.Addresses, _ int) string { return at.HTTP }, run: func(e *enemy) {
		e.raw("GET /metrics HTTP/1.1\r\n", longHeaders())
		e.stay()
	}},
	{name: "gossip-streams", clients: 300, port: func(at node.Addresses, _ int) string { return at.Gossip }, run: func(e *enemy) {
		e.raw("\x09\x7f\xff\xff\xff", word(4<<20))
		e.stay()
	}},
	{name: "queues-of-multi", short: true, clients: 600, run: func(e *enemy) {
		e.send(1, "MULTI")
		e.send(9, "SET", "k", word(100_000))
		e.stay()
	}},
	{name: "watched-names", clients: 600, run: func(e *enemy) {
		for i := range 20 {
			e.send(1, "WATCH", fmt.Sprint("{k}", i, word(40_000)))
		}
		e.stay()
	}},
	{name: "monitors", clients: 12, run: func(e *enemy) {
		if e.i < 6 {
			e.send(1, "MONITOR")
			e.stay()
		}
		e.send(1000, "ECHO", zeros())
		e.read()
	}},
	{name: "empty-words", short: true, clients: 60, run: func(e *enemy) {
		e.raw("*1048576\r\n$3\r\nDEL\r\n", emptyWords())
		e.stay()
	}},
	{name: "unread-strings", clients: 40, run: unread(200, func(e *enemy) []string {
		out := []string{"MGET"}
		for i := range 8 {
			out = append(out, fmt.Sprint("{", e.i%targets, "}string", i))
		}
		return out
	})},
	{name: "strings-of-all-shards", clients: 40, run: unread(200, func(*enemy) []string {
		out := []string{"MGET"}
		for i := range 8 * targets {
			out = append(out, fmt.Sprint("{", i%targets, "}string", i/targets))
		}
		return out
	})},
	{name: "unread-hashes", clients: 40, run: unread(100, func(e *enemy) []string { return []string{"HGETALL", e.name("hash")} })},
	{name: "unread-sets", clients: 40, run: unread(100, func(e *enemy) []string {
		return []string{"ZRANGE", e.name("zset"), "0", "-1", "WITHSCORES"}
	})},
	{name: "dumps", clients: 40, run: unread(50, func(e *enemy) []string { return []string{"DUMP", e.name("stream")} })},
	{name: "everything-about-streams", clients: 40, run: unread(50, func(e *enemy) []string {
		return []string{"XINFO", "STREAM", e.name("stream"), "FULL", "COUNT", "0"}
	})},
	{name: "all-names", clients: 40, run: unread(200, func(*enemy) []string { return []string{"KEYS", "*"} })},
	{name: "wake-ups", short: true, clients: 900, run: func(e *enemy) {
		if e.i < 6 {
			e.send(100, "XADD", "woken", "MAXLEN", "20", "*", "f", word(500_000))
			e.read()
			return
		}
		e.send(1, "XREAD", "BLOCK", "0", "STREAMS", "woken", "$")
		e.send(1, "XREAD", "BLOCK", "0", "STREAMS", "woken", "0")
		e.stay()
	}},
	{name: "client-lists", clients: 600, run: func(e *enemy) {
		e.send(1, "CLIENT", "SETNAME", word(1000))
		if e.i < 60 {
			e.send(1000, "CLIENT", "LIST")
		}
		e.stay()
	}},
	{name: "garbage-lines", clients: 1500, run: func(e *enemy) {
		e.raw(word(64 << 10))
		e.stay()
	}},
	{name: "flood-of-writes", short: true, clients: 40, run: func(e *enemy) {
		e.send(40, "SET", fmt.Sprint("flood", e.i%12), word(1<<20))
		e.read()
	}},
	{name: "common-subsequences", clients: 24, run: unread(20, func(e *enemy) []string {
		return []string{"LCS", fmt.Sprint("{", e.i%targets, "}string0"), fmt.Sprint("{", e.i%targets, "}string1")}
	})},
	{name: "echoes", clients: 40, run: unread(200, func(*enemy) []string { return []string{"ECHO", word(1 << 20)} })},
}
