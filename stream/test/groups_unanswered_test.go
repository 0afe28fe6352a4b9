package test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"millrace/internal/base/replybuf"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/state/statetest"
)

// groupLoad makes random calls on the streams {s}a and {s}b, each of which has a group of every kind.
type groupLoad struct {
	*rand.Rand
	added  int // entries so far; the newest has the ID added-0
	serial uint64
}

func (l *groupLoad) pick(from ...string) string { return from[l.IntN(len(from))] }

func (l *groupLoad) key() string { return l.pick("{s}a", "{s}b") }

func (l *groupLoad) group() string { return l.pick("plain", "plain", "filter", "ordered", "retry") }

func (l *groupLoad) setup() (cmds [][][]byte) {
	for _, key := range []string{"{s}a", "{s}b"} {
		cmds = append(cmds, statetest.Commands(
			"XGROUP CREATE "+key+" plain 0 MKSTREAM",
			"XGROUP CREATE "+key+" ordered 0 ORDERED k",
			"XGROUP CREATE "+key+" filter 0",
			"XGROUP CFGSET "+key+" filter FILTER int(f.k)%3!=0",
			"XGROUP CREATE "+key+" retry 0",
			"XGROUP CFGSET "+key+" retry ACK-TIMEOUT 1s MAX-DELIVERIES 3",
		)...)
	}
	return cmds
}

// adds returns XADDs whose entries have many shapes, and now and then fill a reply.
func (l *groupLoad) adds() (cmds [][][]byte) {
	key, size, n := l.key(), 1<<l.IntN(12), 1+l.IntN(40)
	if l.IntN(12) == 0 {
		size, n = 200_000<<l.IntN(4), 2
	}
	for range n {
		l.added++
		words := strings.Fields(fmt.Sprintf("XADD %s %s %d-0 k %d", key, l.pick("", "", "", "PX 700"), l.added, l.IntN(50)))
		words = append(words, "v", strings.Repeat("x", size/2+l.IntN(size)))
		for range l.IntN(3) * l.IntN(30) {
			words = append(words, l.pick("", "f"), l.pick("", "123456789", "1234567890"))
		}
		cmds = append(cmds, statetest.Argv(words...))
	}
	return cmds
}

func (l *groupLoad) read() [][]byte {
	count := l.pick("", "", "COUNT 1", "COUNT 20", "MAXCOUNT 30", fmt.Sprint("MAXSIZE ", 1+l.IntN(20_000)))
	option := l.pick("", "", "", "", "NOACK", "CLAIM 500", "FIELDS 1 k")
	streams := l.pick(l.key()+" >", l.key()+" >", "{s}a {s}b > >", "{s}a {s}b 0 >")
	return statetest.Commands(fmt.Sprintf("XREADGROUP GROUP %s c%d %s %s STREAMS %s", l.group(), l.IntN(2), count, option, streams))[0]
}

// call returns the commands of the next call.
func (l *groupLoad) call() [][][]byte {
	const copyValue = `local r = redis.call('XREADGROUP', 'GROUP', 'plain', 'c0', 'COUNT', 2, 'STREAMS', KEYS[1], '>')
		if r then redis.call('SET', KEYS[2], r[1][2][1][2][2]) end`
	switch l.IntN(10) {
	case 0, 1:
		return l.adds()
	case 2:
		ack := statetest.Argv("XACK", l.key(), l.group())
		for id := l.IntN(l.added + 1); id <= l.added; id++ {
			ack = append(ack, fmt.Appendf(nil, "%d-0", id))
		}
		return [][][]byte{ack}
	case 3:
		return statetest.Commands("XGROUP SETID " + l.key() + " " + l.group() + " 0")
	case 4:
		return [][][]byte{l.read(), statetest.Argv("XRANGE", l.key(), "-", "+", "COUNT", "5"), l.read()}
	case 5:
		return [][][]byte{l.read(), statetest.Caller{}.Words(copyValue, "2 "+l.key()+" {s}copy")}
	case 6:
		l.serial++
		attempt := command.Attempt{Session: 1, Serial: l.serial}
		return [][][]byte{append([][]byte{[]byte("XREADGROUP"), command.AttemptOption, attempt.Append(nil)}, l.read()[1:]...)}
	}
	return [][][]byte{l.read()}
}

// A replica that answers nobody, and one that answers in reused memory, store and spend the same as one that makes plain replies.
func TestUnansweredReadsChangeNothing(t *testing.T) {
	for seed := range uint64(4) {
		plain, leader, follower := statetest.NewRig(t), statetest.NewRig(t), statetest.NewRig(t)
		var lists replybuf.Builder
		leader.State.ExpectReply(true, &lists)
		follower.State.ExpectReply(false, nil)
		load := groupLoad{Rand: rand.New(rand.NewPCG(seed, 0))}
		blank, reused := 0, 0
		for step, cmds := 0, load.setup(); step < 200; step, cmds = step+1, load.call() {
			apply := func(r *statetest.Rig) resp.Value {
				r.NowMS += 100
				return resp.Array(r.Apply(cmds...)...)
			}
			want, sent, unsent := resp.Encode(apply(plain), 2), apply(leader), resp.Encode(apply(follower), 2)
			if step == 0 && bytes.Contains(want, []byte("-ERR")) {
				t.Fatalf("the setup has answered %s", want)
			}
			if lists.Lent() > 0 {
				reused++
			}
			if !bytes.Equal(lists.Encode(nil, sent, 2), want) || len(unsent) != len(want) {
				t.Fatalf("seed %d, step %d: the replies to %.40q differ", seed, step, cmds[0])
			}
			if !bytes.Equal(unsent, want) {
				blank++
			}
			for _, r := range []*statetest.Rig{leader, follower} {
				if r.State.Spent() != plain.State.Spent() || r.State.Growth() != plain.State.Growth() {
					t.Fatalf("seed %d, step %d: %.40q has spent %d units and grown by %+v, instead of %d and %+v",
						seed, step, cmds[0], r.State.Spent(), r.State.Growth(), plain.State.Spent(), plain.State.Growth())
				}
			}
			if step%20 == 19 {
				statetest.SameRecords(t, plain, leader)
				statetest.SameRecords(t, plain, follower)
			}
		}
		if blank < 20 || reused < 20 {
			t.Errorf("seed %d: only %d replies had blanks, and %d were in reused memory", seed, blank, reused)
		}
	}
}
