package statetest

import (
	"fmt"
	"slices"
	"strings"

	"millrace/resp"
)

// AddPending adds a stream s of n entries that each of the groups g0, g1, …
// has delivered. Consumer c of each group owns all of them. Entry 5 has the ID 5-0.
func (r *Rig) AddPending(n, groups int) {
	r.T.Helper()
	const step = 1000
	for at := 1; at <= n; at += step {
		cmds := make([][][]byte, min(step, n-at+1))
		for i := range cmds {
			cmds[i] = Argv("XADD", "s", fmt.Sprintf("%d-0", at+i), "field", "some value of an entry")
		}
		r.Apply(cmds...)
	}
	for g := range groups {
		r.Do(fmt.Sprintf("XGROUP CREATE s g%d 0", g))
		for at := 0; at < n; at += 10 * step {
			r.Do(fmt.Sprintf("XREADGROUP GROUP g%d c COUNT %d STREAMS s >", g, 10*step))
		}
	}
}

// IDList returns the IDs of the entries from first on, n of them, with gap between them.
func IDList(first, n, gap int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, " %d-0", first+i*gap)
	}
	return b.String()
}

// ReadAll delivers all entries of a stream to consumer c of a group.
func (r *Rig) ReadAll(group, key string) {
	r.T.Helper()
	for !r.Do(fmt.Sprintf("XREADGROUP GROUP %s c STREAMS %s >", group, key)).IsNull() {
	}
}

// Restore runs RESTORE on s and shows the reply.
func (r *Rig) Restore(payload []byte, options ...string) string {
	r.T.Helper()
	return resp.Print(r.Run(slices.Concat(Argv("RESTORE", "s", "0"), [][]byte{payload}, Argv(options...))), 2)
}
