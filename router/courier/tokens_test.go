package courier_test

import (
	"fmt"
	"testing"

	"millrace/internal/base/level"
	"millrace/internal/format/intent"
	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/router/courier"
	"millrace/router/fanout/fanouttest"
)

// addTo returns an XADD with an entry for the stream s, as a transaction has it.
func (r rig) addTo(options, key string, n int) [][]byte {
	words := fmt.Sprintf("%s * k %s n %d", options, key, n)
	if r.Run("_XLAYOUT s").IsNull() {
		return fanouttest.Words("XADD s " + words)
	}
	l := r.layout()
	return partition.Stamp{Number: l.Number}.Wrap(fanouttest.Words(fmt.Sprintf("XADD %s %s", l.NameOf(l.OfKey([]byte(key))), words)))
}

// The router dies after the commit. The stream changes, the producer sends its entries again, and the stream is scaled once more.
func TestForwardingFindsTokensOfEachLayout(t *testing.T) {
	create := func(r rig) { r.change("CREATE k %v", r.salts(nil, 2)) }
	for name, tc := range map[string]struct{ before, between func(rig) }{
		"scaled":        {create, func(r rig) { r.scale(4) }},
		"created":       {func(rig) {}, create},
		"created again": {create, func(r rig) { r.change("DEL"); create(r) }},
		"converted":     {func(r rig) { r.Run("XGROUP CREATE s g 0 MKSTREAM") }, func(r rig) { r.change("CONVERT k %v", r.salts(nil, 2)) }},
	} {
		for _, at := range []uint8{level.ForwardsFollowEachScale - 1, level.ForwardsFollowEachScale} {
			t.Run(fmt.Sprint(name, " at level ", at), func(t *testing.T) {
				r := newRig(t)
				for _, s := range r.Shards {
					s.State.SetLevel(at)
				}
				tc.before(r)
				const keys = 8
				add := func(i int) [][]byte { return r.addTo(fmt.Sprint("IDMP p ", i), fmt.Sprint("key", i), i) }
				in := &intent.Intent{}
				for i := range keys { // the new entries of a key keep their order, with or without tokens
					key := fmt.Sprint("key", i)
					cmds := [][][]byte{add(i), r.addTo("", key, keys+i), r.addTo("IDMP q "+key, key, 2*keys+i), r.addTo("", key, 3*keys+i)}
					in.Parts = append(in.Parts, intent.Part{Slot: kv.Slot(partition.Inner(cmds[0])[1]), Cmds: cmds})
				}
				r.must(courier.Begin(r, in))
				tc.between(r)
				var ids []string
				for i := range keys {
					ids = append(ids, string(r.RunWords(add(i)).Str))
				}
				r.scale(16)
				replies, _, err := courier.Deliver(r, in)
				r.must(err)
				doubled := 0
				for i, id := range ids {
					if string(replies[i][0].Str) != id {
						doubled++
					}
				}
				if isMended := at >= level.ForwardsFollowEachScale; isMended != (doubled == 0) {
					t.Fatalf("%d entries are doubled", doubled)
				}
				r.settle()
				if doubled == 0 {
					r.wantKeysInOrder(4 * keys)
				}
			})
		}
	}
}
