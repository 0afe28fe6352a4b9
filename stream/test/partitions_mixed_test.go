package test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"millrace/resp"
	"millrace/router/courier"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// mixedRun puts an ordered group of a partitioned stream through random commands of many features.
type mixedRun struct {
	*changeRig
	rng     *rand.Rand
	rewinds bool // whether it uses SETID and XREPLAY, which are exempt from the order

	keys      map[string]string // by ID, of the delivered entries
	delivered map[string]streamid.ID
}

func (m *mixedRun) oneOf(words ...string) string { return words[m.rng.IntN(len(words))] }

// anyID returns the first word of a random row in the reply of a command on partition p.
func (m *mixedRun) anyID(p int, line string) string {
	rows := m.on("s", p, line).Elems
	if len(rows) == 0 {
		return "1-0"
	}
	return string(rows[m.rng.IntN(len(rows))].Elems[0].Str)
}

func (m *mixedRun) pending(p int) []resp.Value { return m.on("s", p, "XPENDING @s g - + 1000").Elems }

func (m *mixedRun) read(p int) (n int) {
	v := m.on("s", p, "XREADGROUP GROUP g "+m.oneOf("a", "b")+" COUNT 3 STREAMS @s >")
	if v.IsNull() {
		return 0
	}
	for _, e := range v.Elems[1].Elems {
		word, key := string(e.Elems[0].Str), string(e.Elems[1].Elems[1].Str)
		id, _ := protocol.ParseID([]byte(word), 0)
		if !m.rewinds && id.Less(m.delivered[key]) {
			m.t.Fatalf("%s of %s comes after %v", word, key, m.delivered[key])
		}
		m.keys[word], m.delivered[key] = key, id
	}
	busy := map[string]bool{}
	for q := range m.layout("s").Len() {
		for _, row := range m.pending(q) {
			key := m.keys[string(row.Elems[0].Str)]
			if busy[key] && !m.rewinds {
				m.t.Fatalf("two entries of %s are pending", key)
			}
			busy[key] = true
		}
	}
	return len(v.Elems[1].Elems)
}

func (m *mixedRun) step() {
	l := m.layout("s")
	p := m.rng.IntN(l.Len())
	switch n := m.rng.IntN(100); {
	case n < 35:
		key := fmt.Sprint("k", m.rng.IntN(6))
		m.on("s", l.OfKey([]byte(key)), "XADD @s "+m.oneOf("", "", "", "", "PX 900", "DELAY 50ms")+" * k "+key)
	case n < 60:
		m.read(p)
	case n < 75:
		m.on("s", p, m.oneOf("XACK @s g ", "XACK @s g ", "XACKDEL @s g ACKED IDS 1 ", "XNACK @s g FAIL IDS 1 ", "XNACK @s g FATAL IDS 1 ",
			"XCLAIM @s g a 0 ")+m.anyID(p, "XPENDING @s g - + 1000"))
	case n < 80:
		m.on("s", p, m.oneOf("XDEL @s ", "XDELEX @s DELREF IDS 1 ", "XDELEX @s ACKED IDS 1 ")+m.anyID(p, "XRANGE @s - +"))
	case n < 82:
		m.on("s", p, "XTRIM @s MAXLEN 3 "+m.oneOf("KEEPREF", "DELREF", "ACKED"))
	case n < 85:
		m.finish(m.begin(m.oneOf("XGROUP DELCONSUMER s g b", "XCFGSET s TRIM-MAXLEN 8 TRIM-REFS "+m.oneOf("KEEPREF", "DELREF", "ACKED"),
			"XCFGSET s COMPACT "+m.oneOf("k", "OFF", "OFF", "OFF"), "DEL {s}:dead")))
	case n < 88:
		m.finish(m.begin(fmt.Sprint("XPART SCALE s ", min(2*l.Len(), 8))))
	case n < 92 && m.rewinds:
		m.on("s", p, "XREPLAY @{s}:dead @s "+m.oneOf("", "READD")+" IDS 1 "+m.anyID(p, "XRANGE @{s}:dead - +"))
	case n == 92 && m.rewinds:
		m.change("XGROUP SETID s g " + m.anyID(p, "XRANGE @s - +"))
	default:
		m.Sleep(time.Duration(m.rng.IntN(400)) * time.Millisecond)
		m.RunDue()
		if err := courier.Sweep(m, uint32(m.rng.IntN(len(m.Shards)))); err != nil {
			m.t.Fatal(err)
		}
	}
}

// drain reads and acknowledges until nothing comes any more.
func (m *mixedRun) drain() {
	for idle := 0; idle < 3; idle++ {
		m.settle(time.Second)
		for p := range m.layout("s").Len() {
			for more := true; more; {
				more = m.read(p) > 0
				for _, row := range m.pending(p) {
					m.on("s", p, "XACK @s g "+string(row.Elems[0].Str))
					more, idle = true, 0
				}
			}
		}
	}
}

func TestOrderedPartitionsMeetOtherFeatures(t *testing.T) {
	for seed := range uint64(6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := &mixedRun{newChangeRig(t), rand.New(rand.NewPCG(seed, 1)), seed%2 == 1, map[string]string{}, map[string]streamid.ID{}}
			m.change("XPART CREATE s 1 BY k", "XGROUP CREATE s g 0 ORDERED k", strings.Replace(lettersOfG, "DELIVERIES 1", "DELIVERIES 2", 1))
			for i := range 400 {
				if m.step(); i == 200 {
					m.Split(0, m.Shards[0].Last/2+1)
				}
			}
			m.drain()
			for p := range m.layout("s").Len() {
				m.expect(p, "XINFO GROUPS @s POLICY", "parked 0")
				m.expect(p, "_XGROUPS @s", "undelivered null")
				if m.on("s", p, "_XSTATUS @s").Elems[1].Int != 0 {
					t.Errorf("the group of partition %d still waits", p)
				}
			}
		})
	}
}
