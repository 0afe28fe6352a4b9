package intent

import (
	"reflect"
	"testing"
)

var (
	someCommands = [][][]byte{{[]byte("XADD"), []byte("s"), {}}, {[]byte("XLEN")}}
	someIntent   = &Intent{ID: ID{64, 7}, AtMS: 1000, Parts: []Part{{9, someCommands}}, Tail: someCommands[1], Then: someCommands[0], Unattended: true}
	someOrdered  = &Intent{ID: ID{64, 7}, Parts: someIntent.Parts, Keys: someCommands[0], After: []ID{{64, 3}, {64, 5}}}
	someDelivery = &Delivery{ID: ID{64, 7}, Path: Below(Below(nil, 300), 1), Cmds: someCommands, Tail: someCommands[1]}
)

func TestRoundTrip(t *testing.T) {
	b := someIntent.Append(nil)
	if got, err := Decode(b); err != nil || !reflect.DeepEqual(got, someIntent) || !IsUnattended(b) {
		t.Errorf("got %+v, %v", got, err)
	}
	for n := range b {
		if _, err := Decode(b[:n]); err == nil {
			t.Errorf("the first %d bytes count as an intent", n)
		}
	}
	if got, err := Decode(someOrdered.Append(nil)); err != nil || !reflect.DeepEqual(got, someOrdered) {
		t.Errorf("got %+v, %v", got, err)
	}
	if got, err := DecodeDelivery(someDelivery.Append(nil)); err != nil || !reflect.DeepEqual(got, someDelivery) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(someIntent.Append(nil))
	f.Add(someOrdered.Append(nil))
	f.Add(someDelivery.Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		if in, err := Decode(b); err == nil {
			if again, err := Decode(in.Append(nil)); err != nil || !reflect.DeepEqual(again, in) {
				t.Errorf("%+v came back as %+v, %v", in, again, err)
			}
		}
		if d, err := DecodeDelivery(b); err == nil {
			if again, err := DecodeDelivery(d.Append(nil)); err != nil || !reflect.DeepEqual(again, d) {
				t.Errorf("%+v came back as %+v, %v", d, again, err)
			}
		}
		if ids, err := DecodeIDs(b); err == nil && string(AppendIDs(nil, ids)) != string(b) {
			t.Errorf("%x was read as %v", b, ids)
		}
	})
}
