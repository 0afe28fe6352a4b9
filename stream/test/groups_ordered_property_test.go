package test

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"millrace/internal/kv"
	"millrace/resp"
	"millrace/state"
	"millrace/state/statetest"
)

// orderedModel is an ordered or fair group without queues: it only knows what is still to be delivered, and what is pending. An entry n has
// the ID n-0.
type orderedModel struct {
	t    *testing.T
	rnd  *rand.Rand
	rig  *statetest.Rig
	cold *statetest.Rig // gets the same commands, and restarts before each

	most        int // pending entries of a key
	fair        bool
	first, last int            // of the entries that the test works on
	keys        map[int]string // of all entries ever
	live, todo  map[int]bool
	owners      map[int]string // of the pending entries
}

func (m *orderedModel) do(format string, args ...any) resp.Value {
	m.t.Helper()
	line := fmt.Sprintf(format, args...)
	return m.run(statetest.Argv(strings.Fields(line)...))
}

func (m *orderedModel) run(argv [][]byte) resp.Value {
	m.t.Helper()
	m.cold.State = state.New(0, kv.Slots-1)
	v, cold := m.rig.Run(argv), m.cold.Run(argv)
	if v.IsErr() || resp.Print(v, 2) != resp.Print(cold, 2) {
		m.t.Fatalf("%.80s: %s, and after a restart %s", argv, resp.Print(v, 2), resp.Print(cold, 2))
	}
	return v
}

func (m *orderedModel) add() {
	m.last++
	key := strconv.Itoa(m.rnd.IntN(1 + m.rnd.IntN(8)))
	m.keys[m.last], m.live[m.last], m.todo[m.last] = key, true, true
	m.do("XADD s %d-0 k %s", m.last, key)
}

// deliverable reports whether the group may deliver n now. After SETID it may deliver a pending entry again.
func (m *orderedModel) deliverable(n int) bool {
	if !m.todo[n] || m.owners[n] != "" {
		return m.todo[n]
	}
	pending := 0
	for other, key := range m.keys {
		switch {
		case key != m.keys[n]:
		case m.owners[other] != "":
			pending++
		case other < n && m.todo[other]:
			return false
		}
	}
	return pending < m.most
}

func (m *orderedModel) read() int {
	count, consumer := 1+m.rnd.IntN(5), "c"+strconv.Itoa(m.rnd.IntN(3))
	got := orderedNumbers(m.do("XREADGROUP GROUP g %s COUNT %d STREAMS s >", consumer, count))
	for _, n := range got {
		if !m.deliverable(n) {
			m.t.Fatalf("%d was delivered; keys %v, pending %v, to do %v", n, m.keys, m.owners, m.todo)
		}
		delete(m.todo, n)
		m.owners[n] = consumer
	}
	for n := range m.todo {
		if len(got) < count && m.deliverable(n) {
			m.t.Fatalf("%d was not delivered; keys %v, pending %v, to do %v", n, m.keys, m.owners, m.todo)
		}
	}
	return len(got)
}

// pick returns a pending entry half of the time, and otherwise any of the latest.
func (m *orderedModel) pick() int {
	if len(m.owners) > 0 && m.rnd.IntN(2) == 0 {
		return slices.Sorted(maps.Keys(m.owners))[m.rnd.IntN(len(m.owners))]
	}
	return max(m.first, m.last-m.rnd.IntN(30))
}

func (m *orderedModel) ack(n int) {
	m.do("XACK s g %d-0", n)
	delete(m.owners, n)
}

func (m *orderedModel) deleted(n int, references bool) {
	delete(m.live, n)
	delete(m.todo, n)
	if references {
		delete(m.owners, n)
	}
}

// move sets the position to n. Only a move forwards skips entries.
func (m *orderedModel) move(n int) {
	position := m.do("XINFO GROUPS s").Elems[0].Elems[7].Str
	from, _ := strconv.Atoi(strings.TrimSuffix(string(position), "-0"))
	m.do("XGROUP SETID s g %d-0", n)
	for other := range m.live {
		if other > n {
			m.todo[other] = true
		} else if n > from {
			delete(m.todo, other)
		}
	}
}

func (m *orderedModel) step() {
	n := m.pick()
	switch p := m.rnd.IntN(100); {
	case p < 30:
		m.add()
	case p < 52:
		m.read()
	case p < 78:
		m.ack(n)
	case p < 81:
		m.do("XDEL s %d-0", n)
		m.deleted(n, false)
	case p < 84:
		m.do("XDELEX s DELREF IDS 1 %d-0", n)
		m.deleted(n, true)
	case p < 88:
		if m.do("XDELEX s ACKED IDS 1 %d-0", n).Elems[0].Int == 1 {
			if m.todo[n] || m.owners[n] != "" {
				m.t.Fatalf("ACKED has deleted %d", n)
			}
			m.deleted(n, false)
		}
	case p < 91 && m.owners[n] != "":
		m.do("XCLAIM s g c0 0 %d-0", n)
		if m.owners[n] = "c0"; !m.live[n] {
			delete(m.owners, n)
		}
	case p == 91:
		m.do("XGROUP DELCONSUMER s g c1")
		maps.DeleteFunc(m.owners, func(_ int, c string) bool { return c == "c1" })
	case p == 92 && m.first == 1:
		isCareful := n <= groupNumber(m.t, m.do("XINFO GROUPS s"), "g", "last-delivered-id")
		m.do("XTRIM s MINID %d", n)
		for older := range n {
			if isSpared := isCareful && (m.todo[older] || m.owners[older] != ""); !isSpared {
				m.deleted(older, false)
			}
		}
	case p == 93:
		n = min(n, m.last)
		m.move(n)
	case p == 94 && m.first == 1:
		m.run([][]byte{[]byte("RESTORE"), []byte("s"), []byte("0"), m.do("DUMP s").Str, []byte("REPLACE")})
	case p == 95 && m.first == 1:
		m.do("COPY s {s}2")
		m.do("RENAME {s}2 s")
	case p == 96 && m.fair && m.first == 1: // keys outside the table would follow only later
		m.most = 1 + m.rnd.IntN(4)
		m.do("XGROUP CFGSET s g KEY-PENDING %d", m.most)
	}
}

// verify checks the stored records, and that restarts have not changed any.
func (m *orderedModel) verify() {
	m.t.Helper()
	var stored [2][]byte
	for i, r := range []*statetest.Rig{m.rig, m.cold} {
		it, err := r.Reader().Iter(kv.SlotBounds(0, kv.Slots-1))
		if err != nil {
			m.t.Fatal(err)
		}
		for ok := it.First(); ok; ok = it.Next() {
			stored[i] = append(append(stored[i], it.Key()...), it.Value()...)
		}
		it.Close()
	}
	if !bytes.Equal(stored[0], stored[1]) {
		m.t.Fatal("restarts have changed the stored bytes")
	}
	checkOrdered(m.rig)
}

func TestOrderedGroupAgainstModel(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			m := &orderedModel{
				t: t, rnd: rand.New(rand.NewPCG(seed, 36)), rig: statetest.NewRig(t), cold: statetest.NewRig(t), first: 1,
				keys: map[int]string{}, live: map[int]bool{}, todo: map[int]bool{}, owners: map[int]string{},
			}
			option := "ORDERED k"
			m.most, m.fair = 1, seed%2 == 1
			if m.fair {
				option, m.most = "FAIR k KEY-PENDING 2", 2
			}
			m.do("XGROUP CREATE s g 0 MKSTREAM %s", option)
			verifyEach := 10
			if seed < 2 { // other keys leave two slots in the table, so that most keys are spilt
				m.last, m.first, verifyEach = 4094, 4095, 50
				fillOrdered(m.rig, 1, m.last, func(n int) string { return fmt.Sprint("other", n) })
				fillOrdered(m.cold, 1, m.last, func(n int) string { return fmt.Sprint("other", n) })
				m.do("XREADGROUP GROUP g idle STREAMS s >")
			}
			for i := range 400 {
				if m.step(); i%verifyEach == 0 {
					m.verify()
				}
			}
			for len(m.owners) > 0 || m.read() > 0 {
				m.ack(slices.Min(slices.Collect(maps.Keys(m.owners))))
			}
			if m.verify(); len(m.todo) > 0 {
				t.Fatalf("%v were never delivered", m.todo)
			}
			m.do("XGROUP DESTROY s g")
			m.verify()
		})
	}
}
