package router

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"millrace/internal/kv"
	"millrace/internal/protocol/call"
)

// stepped is a connection whose shard is split again and again. The test makes every step of it: a command is read, a
// shard takes a call, an answer arrives. So a seed stands for one order of the steps. It is a Backend.
type stepped struct {
	mu    sync.Mutex // guards the rest; resolvers call Submit and topology as well
	rng   *rand.Rand
	maps  []*fakeMap // all maps, the newest last; a split adds one
	seen  int        // index of the map that the router has
	over  map[uint32]bool
	calls map[uint32][]*call.Call // on their way, by shard
	back  map[uint32][]func()     // answers on their way back, by shard; each in its order
	done  map[string][]string     // the last word of each command that ran, by key
}

// topology returns the router's map. A newer one may arrive before any question.
func (w *stepped) topology() Topology {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.seen < len(w.maps)-1 && w.rng.IntN(8) == 0 {
		w.seen++
	}
	return w.maps[w.seen]
}

func (w *stepped) Submit(_ string, calls ...*call.Call) {
	w.mu.Lock()
	defer w.mu.Unlock()
	id := calls[0].Shard
	w.calls[id] = append(w.calls[id], calls...)
}

func (w *stepped) Cancel(string, *call.Call) {}

// roll returns a random number below n.
func (w *stepped) roll(n int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.rng.IntN(n)
}

// split replaces a shard of the newest map by two.
func (w *stepped) split() {
	w.mu.Lock()
	defer w.mu.Unlock()
	m := w.maps[len(w.maps)-1]
	i := w.rng.IntN(len(m.shards))
	s := m.shards[i]
	at := s.slots.First + 1 + uint16(w.rng.IntN(int(s.slots.Last-s.slots.First)))
	next := uint32(2 * len(w.maps))
	w.over[s.id] = true
	w.maps = append(w.maps, &fakeMap{slices.Replace(slices.Clone(m.shards), i, i+1,
		&fakeShard{id: next, slots: SlotRange{s.slots.First, at - 1}},
		&fakeShard{id: next + 1, slots: SlotRange{at, s.slots.Last}}), m.nodes})
}

// some returns a shard for which there is something in m, or zero.
func some[T any](rng *rand.Rand, m map[uint32][]T) uint32 {
	var ids []uint32
	for id, list := range m {
		if len(list) > 0 {
			ids = append(ids, id)
		}
	}
	if len(ids) == 0 {
		return 0
	}
	slices.Sort(ids)
	return ids[rng.IntN(len(ids))]
}

// take lets a shard take the first call on its way to it.
func (w *stepped) take() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	id := some(w.rng, w.calls)
	if id == 0 {
		return false
	}
	c := w.calls[id][0]
	w.calls[id] = w.calls[id][1:]
	res := call.Result{Ends: []int{}}
	switch {
	case c.Term == 0:
		res = call.Result{Err: &call.NotLeader{Leader: nodeID(0), Term: 1}}
	case w.over[id]:
		res = call.Result{Err: call.ErrMoved}
	default:
		for _, argv := range c.Cmds {
			w.done[string(argv[1])] = append(w.done[string(argv[1])], string(argv[2]))
			res.Reply = append(res.Reply, "+OK\r\n"...)
			res.Ends = append(res.Ends, len(res.Reply))
		}
	}
	w.back[id] = append(w.back[id], func() { c.Done(res) })
	return true
}

// deliver lets an answer arrive.
func (w *stepped) deliver() bool {
	w.mu.Lock()
	id := some(w.rng, w.back)
	if id == 0 {
		w.mu.Unlock()
		return false
	}
	answer := w.back[id][0]
	w.back[id] = w.back[id][1:]
	w.mu.Unlock()
	answer()
	return true
}

// The commands of a client on one key keep their order, whenever shards are split and maps arrive.
func TestOrderOverSplits(t *testing.T) {
	const commands = 40
	seeds := uint64(1000)
	if testing.Short() {
		seeds = 100 // the race detector makes it slow
	}
	for seed := range seeds {
		synctest.Test(t, func(t *testing.T) {
			w := &stepped{
				rng: rand.New(rand.NewPCG(seed, 0)), maps: []*fakeMap{{[]*fakeShard{{id: 1, slots: SlotRange{0, kv.Slots - 1}}}, []string{nodeID(0)}}},
				over: make(map[uint32]bool), calls: make(map[uint32][]*call.Call), back: make(map[uint32][]func()), done: make(map[string][]string),
			}
			r, err := New(Config{
				NodeID: nodeID(0), Listener: noListener{}, Backend: w, Topology: w.topology, Leaders: newFakeLeaders(), Logger: slog.New(slog.DiscardHandler),
			})
			if err != nil {
				t.Fatal(err)
			}
			c := newConn(r, &deaf{closed: make(chan struct{})}, 1, true)
			var sent []*request
			want := make(map[string][]string)
			send := func() {
				key, n := fmt.Sprint("k", w.roll(4)), fmt.Sprint(len(sent))
				name := []string{"APPEND", "GETRANGE"}[w.roll(2)]
				sent = append(sent, c.dispatch(argvOf(name+" "+key+" "+n+map[string]string{"GETRANGE": " 1"}[name])))
				want[key] = append(want[key], n)
			}
			splits := w.roll(5)
			waits := func(q *request) bool { return !q.done }
			for steps := 0; steps < 100_000 && (len(sent) < commands || slices.ContainsFunc(sent, waits)); steps++ {
				switch step := w.roll(10); {
				case step < 3 && len(sent) < commands:
					send()
				case step < 5:
					c.pipe.submit()
				case step < 7 && w.take(), step < 9 && w.deliver():
				case step == 9 && splits > 0 && len(sent) > 5:
					splits--
					w.split()
				default:
					time.Sleep(time.Millisecond) // for the resolvers
				}
				synctest.Wait()
			}
			for i, q := range sent {
				if !q.done || string(q.reply) != "+OK\r\n" {
					t.Errorf("seed %d: command %d is answered %q", seed, i, q.reply)
				}
			}
			for key, order := range want {
				if !slices.Equal(w.done[key], order) {
					t.Errorf("seed %d: the commands on %s ran in the order %v, want %v", seed, key, w.done[key], order)
				}
			}
			c.pipe.kill()
			r.stop()
			r.calls.Close()
		})
		if t.Failed() {
			return
		}
	}
}
