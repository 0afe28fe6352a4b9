package census

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"millrace/admin"
	"millrace/internal/format/op"
	"millrace/internal/format/partition"
	"millrace/router/courier"
	"millrace/router/fanout/fanouttest"
)

// partitioned is a rig with the partitioned stream s.
type partitioned struct {
	*rig
	layout *partition.Layout
}

func newPartitioned(t *testing.T, n int) *partitioned {
	p := &partitioned{rig: newRig(t)}
	p.change("CREATE k " + strings.Trim(fmt.Sprint(partition.Place([]byte("s"), nil, n, p.Slots())), "[]"))
	p.layout, _ = partition.DecodeLayout(p.Run("_XLAYOUT s").Elems[0].Str)
	return p
}

func (p *partitioned) change(words string) {
	if v, err := courier.Finish(p, p.Run("_XCHANGE s "+words)); err != nil || v.IsErr() {
		p.t.Fatalf("%.40s: %v, %v", words, v, err)
	}
}

func (p *partitioned) on(part, key int, line string) {
	if v := p.RunWords(p.layout.For(part, fanouttest.Words(line), key)); v.IsErr() {
		p.t.Fatalf("%s: %v", line, v)
	}
}

func (p *partitioned) add(key int) {
	p.on(p.layout.OfKey(fmt.Append(nil, key)), 1, fmt.Sprint("XADD s * k ", key))
}

func (p *partitioned) count() ([]admin.Stream, []admin.Group, Totals) {
	f := p.figures(p.walked(1 << 20))
	return f.streams, f.groups, f.sum
}

// The groups are so many that replies end in the middle of a partition.
func TestPartitionsMakeOneRow(t *testing.T) {
	const partitions, others, keys = partition.Max, 5, 300
	p := newPartitioned(t, partitions)
	p.change("XGROUP CREATE s a 0 ORDERED k")
	for i := range others {
		p.change(fmt.Sprintf("XGROUP CREATE s g%d 0", i))
	}
	for i := range 2 * keys {
		p.add(i % keys)
	}
	for part := range partitions {
		p.on(part, 5, fmt.Sprintf("XREADGROUP GROUP a c%d STREAMS s >", part%7))
	}
	streams, groups, sum := p.count()
	if len(streams) != 1 || len(groups) != 1+others {
		t.Fatalf("%d streams and %d groups", len(streams), len(groups))
	}
	if s := streams[0]; s.Name != "s" || s.Partitions != partitions || s.Uncounted != 0 || s.Entries != 2*keys || s.Added != 2*keys || s.Lag != 2*keys || s.Pending != keys {
		t.Errorf("the stream: %+v", s)
	}
	if g := groups[0]; g.Consumers != 7 || g.Pending != keys || g.Parked != keys || g.Lag != keys || g.Ordered != "k" {
		t.Errorf("the ordered group: %+v", g)
	}
	for _, g := range groups[1:] {
		if g.Lag != 2*keys || g.Position != "0-0" || g.Consumers != 0 {
			t.Errorf("an unread group: %+v", g)
		}
	}
	if sum.Names != 1 || sum.Streams != 1 || sum.Groups != 1+others || sum.Entries != 2*keys || sum.Pending != keys || sum.MaxLag != 2*keys {
		t.Errorf("totals: %+v", sum)
	}
}

func TestManyConsumersOfPartitions(t *testing.T) {
	p := newPartitioned(t, 2)
	p.change("XGROUP CREATE s g 0")
	for i := range 200 {
		p.on(0, 5, fmt.Sprintf("XREADGROUP GROUP g c%d STREAMS s 0", i))
		p.on(1, 5, fmt.Sprintf("XREADGROUP GROUP g c%d STREAMS s 0", i+50))
	}
	if _, groups, _ := p.count(); groups[0].Consumers != 250 {
		t.Errorf("got %+v", groups[0])
	}
}

func TestPartitionsThatDoNotAnswer(t *testing.T) {
	p := newPartitioned(t, 6)
	p.change("XGROUP CREATE s g 0")
	root, _ := p.shardOf([]byte("s"))
	p.down = map[uint32]bool{(root + 1) % 3: true}
	if streams, groups, _ := p.count(); streams[0].Uncounted != 2 || groups[0].Uncounted != 2 {
		t.Errorf("got %+v and %+v", streams, groups)
	}
}

// Partitions are asked again when one of them has changed, or had not answered, and at no other time.
func TestPartitionsAreAskedAfterAChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPartitioned(t, 6)
		p.change("XGROUP CREATE s g 0")
		c := p.running(1 << 20)
		root, _ := p.shardOf([]byte("s"))
		after := func(change func()) (g admin.Group, asked int) {
			p.locked(change)
			p.wait(interval)
			return p.figures(c).groups[0], p.took(op.NameCensusParts)
		}
		p.took(op.NameCensusParts)
		for key := range int64(12) { // so partitions in all shards change
			if g, _ := after(func() { p.add(int(key)) }); g.Lag != key+1 {
				t.Fatalf("the lag is %d after %d entries", g.Lag, key+1)
			}
			if _, asked := after(func() {}); asked != 0 {
				t.Fatalf("%d questions without a change", asked)
			}
		}
		if g, _ := after(func() { p.down[(root+1)%3] = true }); g.Uncounted != 2 || !Sum(c.Tables()).Partial {
			t.Errorf("with a silent shard: %+v", g)
		}
		p.locked(func() { clear(p.down) })
		p.wait(2 * time.Second)
		if g, _ := after(func() {}); g.Uncounted != 0 || g.Lag != 12 {
			t.Errorf("when it answers again: %+v", g)
		}
	})
}
