package shard

import (
	"sort"
	"sync/atomic"

	"millrace/internal/kv"
	"millrace/internal/protocol/call"
)

const (
	// loadTick is the time between two samples of the counters, and loadSamples the number of ticks that a load
	// is averaged over: five minutes.
	loadTick    = 10 * int64(1e9)
	loadSamples = 30
	// slotEvery is the number of calls of which one is counted for its slot. The hash of a key costs more than
	// all other counters together.
	slotEvery = 16
	// leastSlots is the number of counted calls below which nothing is said about slots.
	leastSlots = 64
	// fadeTicks is the number of ticks after which the counters of the slots are halved, so that old calls fade.
	fadeTicks = 15
)

// meter measures the load of a shard on its leader. Its counters cost a few nanoseconds a call and no memory.
type meter struct {
	first   uint16
	machine Profiler

	busyNS, calls, bytes atomic.Uint64
	slots                []atomic.Uint32 // one of slotEvery calls, by slot

	load atomic.Pointer[call.Load] // at the last tick; nil while this replica does not lead

	// Owned by the supervisor.
	term    uint64
	samples [loadSamples + 1]loadSample // a ring
	taken   int                         // samples of this term
}

// loadSample holds the counters at one moment.
type loadSample struct {
	atNS                 int64
	busyNS, calls, bytes uint64
}

func newMeter(cfg *Config) *meter {
	slots := make([]atomic.Uint32, int(cfg.LastSlot)-int(cfg.FirstSlot)+1)
	return &meter{first: cfg.FirstSlot, machine: cfg.Machine, slots: slots}
}

// worked adds time that was spent on the shard.
func (m *meter) worked(ns int64) { m.busyNS.Add(uint64(ns)) }

// call adds a call: a command, or an EXEC. Its slot is that of its first command.
func (m *meter) call(cmds [][][]byte) {
	n := m.calls.Add(1)
	if n*0x9E3779B97F4A7C15>>32%slotEvery != 0 { // the factor keeps a pipeline from being counted at the same place each time
		return
	}
	m.machine.Sampled(cmds, slotEvery)
	if key := m.machine.Key(cmds[0]); key != nil {
		if i := int(kv.Slot(key)) - int(m.first); i >= 0 && i < len(m.slots) {
			m.slots[i].Add(1)
		}
	}
}

// tick takes a sample when one is due. term is the one that this replica leads in, or 0. A new leader begins anew.
func (m *meter) tick(term uint64, nowNS int64) {
	if term != m.term {
		m.term, m.taken = term, 0
		m.load.Store(nil)
		for i := range m.slots {
			m.slots[i].Store(0)
		}
	}
	if term == 0 || m.taken > 0 && nowNS-m.at(m.taken-1).atNS < loadTick {
		return
	}
	now := loadSample{nowNS, m.busyNS.Load(), m.calls.Load(), m.bytes.Load()}
	*m.at(m.taken) = now
	m.taken++
	then := m.at(max(0, m.taken-len(m.samples)))
	seconds := float64(now.atNS-then.atNS) / 1e9
	if seconds == 0 {
		return
	}
	l := &call.Load{
		Seconds: seconds, Busy: float64(now.busyNS-then.busyNS) / 1e9 / seconds,
		Calls: float64(now.calls-then.calls) / seconds, Bytes: float64(now.bytes-then.bytes) / seconds,
	}
	m.lookAtSlots(l)
	m.load.Store(l)
}

// last returns the load at the last tick, or zero.
func (m *meter) last() call.Load {
	if l := m.load.Load(); l != nil {
		return *l
	}
	return call.Load{}
}

func (m *meter) at(i int) *loadSample { return &m.samples[i%len(m.samples)] }

// lookAtSlots finds the busiest slot and the best place for a split.
func (m *meter) lookAtSlots(l *call.Load) {
	total, most := uint64(0), uint64(0)
	for i := range m.slots {
		n := uint64(m.slots[i].Load())
		total += n
		if n > most {
			most, l.HotSlot = n, m.first+uint16(i)
		}
	}
	if total < leastSlots {
		l.HotSlot = 0
		return
	}
	l.HotShare = float64(most) / float64(total)
	left, best := uint64(0), uint64(0)
	for i := range m.slots {
		if slot := int(m.first) + i; slot%kv.SectionSlots == 0 && min(left, total-left) > best {
			best, l.Middle.Slot = min(left, total-left), uint16(slot)
		}
		left += uint64(m.slots[i].Load())
		left = min(left, total) // calls go on
	}
	l.Middle.Least = float64(best) / float64(total)
	if m.taken%fadeTicks == 0 {
		for i := range m.slots {
			if n := m.slots[i].Load(); n > 0 {
				m.slots[i].Add(-(n - n/2))
			}
		}
	}
}

// middle returns the place where a split divides the bytes of the shard best. If the shard is almost empty, that is
// the middle of its slots.
func (sh *shared) middle() call.Middle {
	first, last := int(sh.cfg.FirstSlot), int(sh.cfg.LastSlot)
	begin := kv.NextSection(first)
	if begin > last {
		return call.Middle{}
	}
	left := func(slot int) uint64 { // the bytes before a slot
		lo, hi := kv.SlotBounds(sh.cfg.FirstSlot, uint16(slot-1))
		size, _ := sh.cfg.State.EstimateDiskUsage(lo, hi) // an estimate is better than an error
		return size
	}
	borders := (last-begin)/kv.SectionSlots + 1
	all := left(last + 1)
	if all < 1<<20 {
		return call.Middle{Slot: uint16(begin + borders/2*kv.SectionSlots), Least: 0.5}
	}
	at := sort.Search(borders-1, func(i int) bool { return left(begin+i*kv.SectionSlots) >= all/2 })
	var best call.Middle
	for _, i := range []int{max(at-1, 0), at} {
		slot := begin + i*kv.SectionSlots
		part := min(1, float64(left(slot))/float64(all))
		if least := min(part, 1-part); best.Slot == 0 || least > best.Least {
			best = call.Middle{Slot: uint16(slot), Least: least}
		}
	}
	return best
}
