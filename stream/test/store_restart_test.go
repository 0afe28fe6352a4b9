package test

import (
	"flag"
	"math/rand/v2"
	"testing"

	"millrace/resp"
	"millrace/state/statetest"
	"millrace/test/chaos/replay"
)

var playerSeeds = flag.Uint64("player-seeds", 3, "histories of TestNoChangeStaysInMemory")

// A run of ann gets another start, because bob is given an entry before her first one. Nothing else about ann
// changes, and the rig checks that her record is written all the same.
func TestNeighbourOfADelivery(t *testing.T) {
	r := statetest.NewRig(t)
	for _, line := range []string{
		"XADD s 1-0 f v", "XADD s 2-0 f v", "XADD s 3-0 f v", "XGROUP CREATE s g 0",
		"XREADGROUP GROUP g ann STREAMS s >", "XACK s g 1-0 2-0", "XGROUP SETID s g 1-0", "XREADGROUP GROUP g bob COUNT 1 STREAMS s >",
	} {
		if v := r.Do(line); v.IsErr() {
			t.Fatalf("%s: %v", line, v)
		}
	}
}

// TestNoChangeStaysInMemory runs the operations of the fault tests. After each record, the rig checks that a restart would lose nothing.
func TestNoChangeStaysInMemory(t *testing.T) {
	for seed := range *playerSeeds {
		r, rng, history := statetest.NewRig(t), rand.New(rand.NewPCG(seed, 2)), &replay.History{}
		apply := func(commands ...[]string) []resp.Value {
			cmds := make([][][]byte, len(commands))
			for i, words := range commands {
				cmds[i] = statetest.Argv(words...)
			}
			return r.Apply(cmds...)
		}
		for _, words := range replay.Setup("a") {
			apply(words)
		}
		players := make([]*replay.Player, 4)
		for i := range players {
			players[i] = &replay.Player{History: history, Streams: []string{"a"}, Rand: rng}
		}
		for range 2000 {
			r.NowMS += int64(rng.IntN(30))
			if rng.IntN(3) == 0 {
				apply([]string{"_DUE"})
			}
			p := players[rng.IntN(len(players))]
			op := p.Next()
			op.Reply = replay.AsSent(resp.Array(apply(op.Commands...)...))
			p.Ended(op)
		}
	}
}
