package main

import (
	"context"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"millrace/internal/bench/wire"
)

// words returns the words of a command. Each "#" in it becomes a number that number returns,
// and the word VALUE becomes valueBytes random bytes.
func words(line string, number func(i int) int) func(i int) []string {
	fields := strings.Fields(line)
	return func(i int) []string {
		n := strconv.Itoa(number(i))
		out := make([]string, len(fields))
		for k, f := range fields {
			if out[k] = strings.ReplaceAll(f, "#", n); f == "VALUE" {
				out[k] = randomValue(valueBytes)
			}
		}
		return out
	}
}

// randomValue returns a new value that does not compress.
func randomValue(size int) string {
	b := make([]byte, size)
	wire.NewNoise().Fill(b)
	return string(b)
}

// below returns a function that returns random numbers from 1 to n.
func below(n int) func(int) int {
	rnd := rand.New(rand.NewPCG(7, uint64(n)))
	return func(int) int { return 1 + rnd.IntN(n) }
}

// counted returns the number of the command itself, from 1 on.
func counted(i int) int { return i + 1 }

// probesOf returns probes with random numbers up to the size in place of "#". "@" is the size.
func probesOf(lines ...string) func(size int) []probe {
	return func(size int) (out []probe) {
		for _, line := range lines {
			out = append(out, probe{name: line, words: words(strings.ReplaceAll(line, "@", strconv.Itoa(size)), below(size))})
		}
		return out
	}
}

// adds returns a growth's add that sends a command for each number.
func adds(conns int, line string) func(context.Context, *grown, int, int) error {
	return func(ctx context.Context, n *grown, from, to int) error {
		return n.feed(ctx, conns, from, to, words(line, counted))
	}
}

// growths are the numbers that can grow on a node. The IDs of entries are their numbers, so that a random
// number is an entry. Later ones get the ID @-*, which leaves room for the next size.
var growths = []growth{
	{
		key: "entries", what: "entries of a stream", sizes: [2]int{10_000, 1_000_000},
		add:    adds(1, "XADD s #-0 v VALUE"),
		probes: probesOf("XADD s @-* v v", "XRANGE s #-0 + COUNT 10", "XREVRANGE s #-0 - COUNT 10", "XREAD COUNT 10 STREAMS s #-0", "XLEN s", "XDEL s #-0"),
	}, {
		key: "streams", what: "streams", sizes: [2]int{2_000, 200_000},
		add:    adds(16, "XADD s# * v VALUE"),
		probes: probesOf("XADD s# * v v", "XRANGE s# - + COUNT 10", "SCAN 0 COUNT 100", "DBSIZE", "XADD new * v v", "DEL s#"),
	}, {
		key: "groups", what: "groups of a stream", sizes: [2]int{10, 1_000},
		add: func(ctx context.Context, n *grown, from, to int) error {
			if from == 0 {
				if err := n.feed(ctx, 1, 0, 10_000, words("XADD s #-0 v VALUE", counted)); err != nil {
					return err
				}
			}
			return n.feed(ctx, 1, from, to, words("XGROUP CREATE s g# 0", counted))
		},
		probes: probesOf("XADD s * v v", "XREADGROUP GROUP g# c COUNT 1 STREAMS s >", "XPENDING s g#", "XACK s g# 1-0"),
	}, {
		key: "pending", what: "pending entries of a group", sizes: [2]int{10_000, 1_000_000},
		add: func(ctx context.Context, n *grown, from, to int) error {
			if err := n.feed(ctx, 1, from, to, words("XADD s #-0 v v", counted)); err != nil {
				return err
			}
			if from == 0 {
				if err := n.feed(ctx, 1, 0, 1, words("XGROUP CREATE s g 0", counted)); err != nil {
					return err
				}
			}
			return n.feed(ctx, 1, from/1000, to/1000, words("XREADGROUP GROUP g c COUNT 1000 STREAMS s >", counted))
		},
		probes: probesOf("XPENDING s g", "XPENDING s g #-0 + 10", "XREADGROUP GROUP g c COUNT 10 STREAMS s #-0", "XCLAIM s g d 0 #-0 JUSTID",
			"XAUTOCLAIM s g e 0 #-0 COUNT 10 JUSTID", "XACK s g #-0"),
	}, {
		key: "connections", what: "idle connections", sizes: [2]int{100, 9_900}, most: 9_900,
		add: func(ctx context.Context, n *grown, from, to int) error {
			for range to - from {
				c, err := n.dial(ctx, n.addrs[0])
				if err != nil {
					return err
				}
				n.conns = append(n.conns, c)
				if err := c.Command("PING"); err != nil {
					return err
				}
			}
			return nil
		},
		probes: idleAnd("XADD s * v v"),
	}, {
		key: "shards", what: "shards", sizes: [2]int{2, 64}, most: 256,
		args:   func(size int) []string { return []string{"--shards", strconv.Itoa(size)} },
		probes: idleAnd("XADD s# * v v", "XLEN s#"),
	}, {
		key: "budget", what: "entries of 4 KiB, up to ten times the memory budget", sizes: [2]int{1_600, 160_000},
		args: func(int) []string { return []string{"--shards", "1", "--memory", "64MiB"} },
		add: func(ctx context.Context, n *grown, from, to int) error {
			return n.feed(ctx, 1, from, to, func(i int) []string {
				return []string{"XADD", "s", strconv.Itoa(i+1) + "-0", "v", randomValue(memoryValue)}
			})
		},
		probes: probesOf("XADD s @-* v v", "XRANGE s #-0 + COUNT 10"),
	}, {
		key: "trimmed", what: "XADDs so far, to 1,000 streams", sizes: [2]int{1_200_000, 3_000_000},
		add: func(ctx context.Context, n *grown, from, to int) error {
			return n.feed(ctx, 16, from, to, words("XADD s# MAXLEN ~ 1000 * v VALUE", below(1000)))
		},
		probes: func(int) []probe {
			return []probe{{name: "XADD s# MAXLEN ~ 1000 * v v", size: valueBytes, words: words("XADD s# MAXLEN ~ 1000 * v VALUE", below(1000))}}
		},
	}, {
		key: "expired", what: "names that expire in the same second", sizes: [2]int{1_000, 100_000},
		args:   func(int) []string { return []string{"--shards", "1"} },
		probes: func(int) []probe { return []probe{{name: "removal of an expired name", measure: expiry}} },
	},
}

func growthKeys() []string {
	var keys []string
	for _, g := range growths {
		keys = append(keys, g.key)
	}
	return keys
}

// idleAnd returns the processor time in a second without commands, and probes of commands.
func idleAnd(lines ...string) func(size int) []probe {
	return func(size int) []probe {
		return append([]probe{{name: "a second without commands", measure: idleCost}}, probesOf(lines...)(size)...)
	}
}

func idleCost(ctx context.Context, _ *bench, n *grown, _ int) (float64, error) {
	before, began := used(n.pids), time.Now()
	err := pause(ctx, 2*probeTime)
	// A tick of the clock is added, because a ratio to zero says nothing.
	return us(used(n.pids).since(before).cpu+clockTick) / time.Since(began).Seconds(), err
}

// expiry sets names that expire together, and returns the processor time from then until the server
// is quiet, for each name.
func expiry(ctx context.Context, b *bench, n *grown, size int) (float64, error) {
	at := time.Now().Add(2*time.Second + time.Duration(size)*50*time.Microsecond)
	line := "SET s# v PXAT " + strconv.FormatInt(at.UnixMilli(), 10)
	if err := n.feed(ctx, 16, 0, size, words(line, counted)); err != nil {
		return 0, err
	}
	if err := pause(ctx, time.Until(at)); err != nil {
		return 0, err
	}
	before := used(n.pids)
	if err := pause(ctx, 2*time.Second); err != nil {
		return 0, err
	}
	b.settle(ctx)
	return us(used(n.pids).since(before).cpu) / float64(size), nil
}
