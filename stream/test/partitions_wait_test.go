package test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/router/courier"
	"millrace/router/fanout"
	"millrace/router/fanout/fanouttest"
)

const readAsG = "XREADGROUP GROUP g c STREAMS @s >"

// scaledRig returns a stream whose group g has an entry to read in partition 0, and a later one with the same key in its child.
func scaledRig(t *testing.T, options string) (r *changeRig, older, newer string) {
	r = newChangeRig(t)
	r.change("XPART CREATE s 1 BY k", "XGROUP CREATE s g 0 "+options)
	older = r.add(keyIn(1, 2))
	r.change("XPART SCALE s 2")
	newer = r.add(keyIn(1, 2))
	r.settle(time.Minute)
	r.expect(1, readAsG, "null")
	return r, older, newer
}

func TestChildWaitsForParent(t *testing.T) {
	for _, c := range []struct{ name, options, before, release string }{
		{"delivered", "", "XLEN @s", readAsG},
		{"acknowledged", "ORDERED k", readAsG, "XACK @s g ID"},
		{"deleted", "", "XLEN @s", "XDEL @s ID"},
		{"trimmed", "ORDERED k", "XLEN @s", "XTRIM @s MAXLEN 0"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r, older, newer := scaledRig(t, c.options)
			r.on("s", 0, c.before)
			r.settle(time.Minute)
			r.expect(1, readAsG, "null")
			r.on("s", 0, strings.ReplaceAll(c.release, "ID", older))
			r.settle(time.Second)
			r.expect(1, readAsG, newer)
		})
	}
}

func TestWaitingGroupCostsNothing(t *testing.T) {
	r, _, _ := scaledRig(t, "")
	r.add(keyIn(0, 2))
	r.expect(0, "XINFO STREAM @s POLICY", "next-step-ms null")
	name := r.layout("s").NameOf(1)
	shard, _ := r.ShardOf(kv.Slot(name))
	s := r.Shards[shard]
	r.View(func(v kv.Reader) error {
		ready, err := s.State.Block(fanouttest.Words("XREADGROUP GROUP g c BLOCK 0 STREAMS "+string(name)+" >")).Ready(v, s.NowMS)
		if stock, _ := s.State.Stock(v, s.NowMS, name, "*g"); ready || stock != 0 {
			t.Errorf("a waiting group is ready: %t, with %d entries", ready, stock)
		}
		return err
	})
}

func TestParentDoesNotWalkLeftovers(t *testing.T) {
	const keys = 4200
	r := newChangeRig(t)
	r.change("XPART CREATE s 1 BY k", "XGROUP CREATE s g 0 ORDERED k")
	name := r.layout("s").NameOf(0)
	for i := range keys {
		if r.Run(fmt.Sprintf("XADD %s * k other%d", name, i)); i%10 == 9 {
			r.Sleep(time.Millisecond) // so that the next entries are a run of their own
			r.on("s", 0, "XREADGROUP GROUP g gone STREAMS @s >")
		}
	}
	first, last := r.add("first"), r.add("last")
	r.expect(0, readAsG, last)
	r.change("XPART SCALE s 2", "XGROUP DELCONSUMER s g gone -> 4200")
	newer := r.add(keyIn(1, 2))
	r.expect(0, "XACK @s g "+first, "1")
	shard, _ := r.ShardOf(kv.Slot(name))
	if units := r.Shards[shard].State.Spent(); units > 100 {
		t.Errorf("XACK takes %d units", units)
	}
	r.expect(0, "XACK @s g "+last, "1")
	r.settle(time.Second)
	r.expect(1, readAsG, newer)
}

func TestWaitingParentKeepsChildren(t *testing.T) {
	r := newChangeRig(t)
	r.change("XPART CREATE s 1 BY k", "XGROUP CREATE s g 0")
	older := r.add(keyIn(3, 4))
	r.change("XPART SCALE s 2", "XPART SCALE s 4", "XGROUP CREATE s late 0", "XGROUP CREATE s end $")
	newer := r.add(keyIn(3, 4))
	r.expect(3, "XREADGROUP GROUP end c STREAMS @s >", newer)
	for _, read := range []string{readAsG, "XREADGROUP GROUP late c STREAMS @s >"} {
		r.settle(time.Minute)
		r.expect(3, read, "null")
		r.expect(0, read, older)
		r.settle(0)
		r.expect(3, read, newer)
	}
}

func TestReleaseRacesWithSetID(t *testing.T) {
	t.Run("an older release is ignored", func(t *testing.T) {
		r, older, newer := scaledRig(t, "")
		r.expect(0, readAsG, older)
		r.RunDue()
		r.change("XGROUP SETID s g 0")
		r.settle(time.Minute)
		r.expect(1, readAsG, "null")
		r.expect(0, readAsG, older)
		r.settle(0)
		r.expect(1, readAsG, newer)
	})
	t.Run("a newer release is put off", func(t *testing.T) {
		r, older, newer := scaledRig(t, "")
		parent, _ := r.ShardOf(kv.Slot(r.layout("s").NameOf(0)))
		reached := r.before(locateCalls+1, func() { // the parent has had its part, and the child has not
			r.RunDue()
			if courier.Sweep(r, parent) == nil {
				t.Error("the release has not waited")
			}
		})
		r.change("XGROUP SETID s g " + older)
		r.settle(0)
		r.expect(1, readAsG, newer)
		if !*reached {
			t.Error("there was no race")
		}
	})
}

// keyOrder is the model of TestKeyOrderAcrossScales.
type keyOrder struct {
	*changeRig
	rng     *rand.Rand
	ordered bool
	unread  map[string][]string // the IDs of each key, in the order of their writes
	pending []keyDelivery
	stuck   int // so many pending entries, the first ones, are not acknowledged for now
}

type keyDelivery struct {
	partition, key, id string
}

// step does one random thing. It runs between the calls of changes too, so that it may be refused.
func (m *keyOrder) step() {
	l := m.layout("s")
	switch n := m.rng.IntN(10); {
	case n < 4:
		key := fmt.Sprint("k", m.rng.IntN(20))
		if v := m.RunWords(l.For(l.OfKey([]byte(key)), fanouttest.Words("XADD s * k "+key), 1)); !v.IsErr() {
			m.unread[key] = append(m.unread[key], string(v.Str))
		}
	case n < 7:
		m.read(m.rng.IntN(l.Len()))
	case n < 9 && len(m.pending) > m.stuck:
		m.ack(m.stuck + m.rng.IntN(len(m.pending)-m.stuck))
	default:
		m.Sleep(50 * time.Millisecond)
		m.RunDue()
		courier.Sweep(m, uint32(m.rng.IntN(len(m.Shards))))
	}
}

func (m *keyOrder) read(p int) {
	v := m.on("s", p, "XREADGROUP GROUP g c COUNT 2 STREAMS @s >")
	if v.IsNull() {
		return
	}
	for _, e := range v.Elems[1].Elems {
		d := keyDelivery{string(v.Elems[0].Str), string(e.Elems[1].Elems[1].Str), string(e.Elems[0].Str)}
		if next := m.unread[d.key]; len(next) == 0 || next[0] != d.id {
			m.t.Fatalf("got %v, but the key has %v to read", d, next)
		}
		if m.ordered && slices.ContainsFunc(m.pending, func(o keyDelivery) bool { return o.key == d.key }) {
			m.t.Fatalf("got %v while these are pending: %v", d, m.pending)
		}
		m.unread[d.key], m.pending = m.unread[d.key][1:], append(m.pending, d)
	}
}

func (m *keyOrder) ack(i int) {
	m.Run("XACK " + m.pending[i].partition + " g " + m.pending[i].id)
	m.pending = slices.Delete(m.pending, i, i+1)
}

// faultyCall lets clients run before a call, and may drop it, repeat it or lose its reply.
func (m *keyOrder) faultyCall(_ fanout.Call, run func() call.Result) call.Result {
	m.Intercept = nil
	defer func() { m.Intercept = m.faultyCall }()
	m.step()
	switch m.rng.IntN(12) {
	case 0:
		return call.Result{Err: call.ErrTimeout}
	case 1:
		run()
		return call.Result{Err: call.ErrInDoubt}
	case 2:
		run()
	}
	return run()
}

// drain reads and acknowledges all that it can, and checks that only the keys of stuck entries are left.
func (m *keyOrder) drain() {
	for idle := 0; idle < 5; idle++ { // a list of held keys takes a pause in each generation
		m.settle(time.Second)
		for p := range m.layout("s").Len() {
			m.read(p)
		}
		for len(m.pending) > m.stuck {
			m.ack(m.stuck)
			idle = -1
		}
	}
	for key, ids := range m.unread {
		held := m.ordered && slices.ContainsFunc(m.pending, func(d keyDelivery) bool { return d.key == key })
		if len(ids) > 0 && !held {
			m.t.Errorf("never delivered of %s: %v", key, ids)
		}
	}
}

func TestKeyOrderAcrossScales(t *testing.T) {
	for seed := range uint64(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := &keyOrder{changeRig: newChangeRig(t), rng: rand.New(rand.NewPCG(seed, 0)), ordered: seed%2 == 0, unread: map[string][]string{}}
			m.change("XPART CREATE s 1 BY k", "XGROUP CREATE s g 0"+map[bool]string{true: " ORDERED k"}[m.ordered])
			m.Shards[seed%3].NowMS += 100
			for _, n := range []int{2, 4, 12} {
				m.stuck += 2
				for range 100 {
					m.step()
				}
				m.Intercept = m.faultyCall
				m.finish(m.begin(fmt.Sprint("XPART SCALE s ", n)))
				if m.Intercept = nil; m.layout("s").Len() != n {
					m.settle(2 * time.Second)
				}
			}
			for range 300 {
				m.step()
			}
			m.drain()
			m.stuck = 0
			m.drain()
		})
	}
}
