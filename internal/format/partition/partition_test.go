package partition

import (
	"reflect"
	"slices"
	"testing"

	"millrace/internal/kv"
)

var orders = &Layout{
	Name: []byte("orders"), Field: []byte("customer"), Number: 17, Version: 3,
	Salts: []uint32{0, 1, 2, 3, 4, 5, 6, 41, 8, 9, 10, 11}, Earlier: []int{2, 4},
}

func TestNames(t *testing.T) {
	if got := string(orders.NameOf(7)); got != "{p7.41}orders" {
		t.Errorf("partition 7 is %q", got)
	}
	if root, p, ok := ParseName([]byte("{p255.41}{orders}:dead")); string(root) != "{orders}:dead" || p != 255 || !ok {
		t.Errorf("got %q, %d, %v", root, p, ok)
	}
	for _, name := range []string{"orders", "{p7}orders", "{p07.1}orders", "{p257.1}orders", "{p7.41", "{p+7.41}orders"} {
		if _, _, ok := ParseName([]byte(name)); ok {
			t.Errorf("%q counts as a partition", name)
		}
	}
}

// OriginSalt ends only if some salt leads to the slot.
func TestEachSlotHasAnOriginSalt(t *testing.T) {
	slots := make(map[uint16]bool)
	for salt := uint32(0); len(slots) < kv.Slots; salt++ {
		if salt == 2_000_000 {
			t.Fatalf("only %d slots have a salt", len(slots))
		}
		slots[kv.Slot(Name(nil, OriginNumber, salt))] = true
	}
}

func TestOrigin(t *testing.T) {
	l := *orders
	l.Origin = &Origin{Salt: OriginSalt(l.Name), CutMS: 5, CutSeq: 2, Tickets: 30}
	if got, err := DecodeLayout(l.Append(nil)); err != nil || !reflect.DeepEqual(got, &l) || kv.Slot(l.NameOf(12)) != kv.Slot(l.Name) {
		t.Errorf("the layout comes back as %+v, %v, with the origin %s", got, err, l.NameOf(12))
	}
	holders := func() []int {
		return []int{l.OfID(4, 9), l.OfID(5, 2), l.OfID(5, 3), l.OfID(6, 1256), l.OfTicket(30), l.OfTicket(1007), l.Holders()}
	}
	if got := holders(); !slices.Equal(got, []int{12, 12, 3, 12, 12, 7, 13}) {
		t.Errorf("with the origin: %v", got)
	}
	l.Origin.Gone = true
	if got := holders(); !slices.Equal(got, []int{9, 2, 3, 4, 6, 7, 12}) {
		t.Errorf("after it: %v", got)
	}
}

func TestKeysAndParents(t *testing.T) {
	// 0xCBF43926 is the check value of CRC-32/IEEE.
	if got := OfKey([]byte("123456789"), 251); got != 0xCBF43926%251 {
		t.Errorf("the partition of the check string is %d", got)
	}
	for p, want := range []int{-1, -1, 0, 1, 0, 1, 2, 3, 0, 1, 2, 3} {
		if got, ok := orders.Parent(p); ok != (want >= 0) || ok && got != want {
			t.Errorf("parent of %d: %d, %v; want %d", p, got, ok, want)
		}
	}
}

func TestEnvelopeAndRedirect(t *testing.T) {
	inner, stamp, ok := Unwrap(orders.For(7, [][]byte{[]byte("XLEN"), orders.Name}, 1))
	if !ok || stamp != (Stamp{17, 3}) || string(inner[1]) != "{p7.41}orders" {
		t.Errorf("got %q, %v, %v", inner, stamp, ok)
	}
	for _, want := range []*Redirect{{orders, false}, {orders, true}} {
		if got := RedirectIn([]byte("-" + want.Text() + "\r\n")); !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	if got := RedirectIn([]byte("-ERR no\r\n")); got != nil {
		t.Errorf("an error counts as %+v", got)
	}
}

func FuzzLayout(f *testing.F) {
	f.Add(orders.Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		l, err := DecodeLayout(b)
		if err != nil {
			return
		}
		if again, err := DecodeLayout(l.Append(nil)); err != nil || !reflect.DeepEqual(again, l) {
			t.Fatalf("%+v came back as %+v, %v", l, again, err)
		}
	})
}

func evenShards(n int) (shards []Slots) {
	for i := range n {
		shards = append(shards, Slots{uint16(i * kv.Slots / n), uint16((i+1)*kv.Slots/n - 1)})
	}
	return shards
}

func TestPlace(t *testing.T) {
	for _, c := range []struct{ shards, partitions, laterShards int }{{3, 12, 3}, {3, 12, 6}, {3, 12, 12}, {6, 24, 12}, {1, 256, 256}, {256, 256, 256}, {8, 3, 8}} {
		half := Place(orders.Name, nil, c.partitions/2, evenShards(c.shards))
		salts := Place(orders.Name, half, c.partitions, evenShards(c.shards))
		if !slices.Equal(salts[:len(half)], half) {
			t.Errorf("%+v: partitions have moved", c)
		}
		later := evenShards(c.laterShards)
		counts := make([]int, len(later))
		for p, salt := range salts {
			counts[shardOf(later, kv.Slot(Name(orders.Name, p, salt)))]++
		}
		if slices.Max(counts)-slices.Min(counts) > 1 {
			t.Errorf("%+v: partitions by shard: %v", c, counts)
		}
	}
}
