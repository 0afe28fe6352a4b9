package mirror

import (
	"context"
	"fmt"
	"slices"

	"millrace/internal/kv"
	"millrace/resp"
	"millrace/stream/protocol"
)

// A value keeps its slot and its number through a RENAME. So the mirror finds the new name of a stray by these two, and renames its copy.
// Strays that take each other's names move in one call. A stray that is in the way and has no new name is parked: it gets a name
// that the source does not have, and is deleted like any other stream that is gone.

// maxChain bounds the streams that one call renames. The last one of a longer chain is parked, and may be copied anew.
const maxChain = 32

// value identifies a value of the source.
type value struct {
	slot   uint16
	number uint64
}

func valueOf(h *protocol.FeedHead, number uint64) value {
	return value{protocol.CursorSlot(h.Cursor), number}
}

// unmatched are the names of some slots that lack their copy: they have a stray, or nothing.
type unmatched map[string]*pair

// destinations returns the new names of the strays, by their names here.
func (u unmatched) destinations() map[string]string {
	names, to := make(map[value]string), make(map[string]string)
	for name, p := range u {
		if p.there.Number != 0 {
			names[valueOf(&p.there, p.there.Number)] = name
		}
	}
	for name, p := range u {
		v := valueOf(&p.here, p.here.Origin.Number)
		if next, ok := names[v]; ok && next != name {
			to[name] = next
			delete(names, v)
		}
	}
	return to
}

// chain returns a stray, the stray that has its new name, and so on. parks says that the last one has to be parked for good.
func (u unmatched) chain(name string, to map[string]string) (chain []string, parks bool) {
	for {
		chain = append(chain, name)
		next, moves := to[name]
		if !moves || len(chain) == maxChain {
			return chain, true
		}
		if next == chain[0] || u[next].here.Number == 0 {
			return chain, false
		}
		name = next
	}
}

// rename gives the strays of a chain their new names, in the target and in u.
func (r *round) rename(ctx context.Context, u unmatched, to map[string]string, chain []string, parks bool) error {
	var commands [][]string
	for _, name := range chain {
		commands = append(commands, guard(name, &u[name].here, r.part.Epoch, 0))
	}
	last := chain[len(chain)-1]
	var moves [][2]string
	for _, name := range slices.Backward(chain) {
		moves = append(moves, [2]string{name, to[name]})
	}
	if parks || to[last] == chain[0] {
		moves[0][1] = parkingName(r.part.Prefix, &u[last].here)
		if !parks { // a cycle
			moves = append(moves, [2]string{moves[0][1], to[last]})
		}
	}
	for _, m := range moves {
		commands = append(commands, []string{"RENAMENX", m[0], m[1]})
	}
	replies, err := r.guarded(ctx, last, commands)
	if err == nil && slices.ContainsFunc(replies[len(chain):], func(v resp.Value) bool { return v.Int == 0 }) {
		err = fmt.Errorf("it cannot be renamed, because another value has the name %.100q", moves[0][1])
	}
	for _, m := range moves {
		if u[m[1]] == nil {
			u[m[1]] = new(pair)
		}
		if err == nil {
			u[m[1]].here, u[m[0]].here = u[m[0]].here, protocol.FeedHead{}
			u[m[1]].here.Name = []byte(m[1])
		} else { // nothing is known about these names until the next round
			*u[m[0]], *u[m[1]] = pair{}, pair{}
		}
	}
	for _, name := range chain {
		delete(to, name)
	}
	return err
}

// parkingName returns a name for a stream that has its slot and its prefix.
func parkingName(prefix string, h *protocol.FeedHead) string {
	stem := fmt.Appendf(nil, "%s:replaced:%d:", h.Name[:min(len(h.Name), len(prefix)+200)], h.Number)
	for i, slot := 0, kv.Slot(h.Name); ; i++ { // every slot comes up within six digits
		if name := fmt.Append(stem, i); kv.Slot(name) == slot {
			return string(name)
		}
	}
}
