package shard

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"millrace/internal/base/account"
	"millrace/internal/base/replybuf"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/resp"
)

// countedRanges is a state that counts its XRANGEs and XREADs.
type countedRanges struct {
	Machine
	reads *atomic.Int64
}

func (m countedRanges) ReadWithin(v kv.Reader, nowMS int64, cmds [][][]byte, within int, lists *replybuf.Builder) ([]resp.Value, *resp.Value, int, error) {
	if strings.HasPrefix(string(cmds[0][0]), "XR") {
		m.reads.Add(1)
	}
	return m.Machine.ReadWithin(v, nowMS, cmds, within, lists)
}

// A page is read once while the node has room. A larger one, and any page while memory is scarce, waits for its turn.
func TestPages(t *testing.T) { onFakeClock(t, testPages) }

func testPages(t *testing.T) {
	const entryBytes = 64 << 10
	held, reads := account.New(32<<20), new(atomic.Int64)
	large := NewLargeReads(held, account.New(8<<20), new(atomic.Int64))
	c := newStreamCluster(t, "a")
	tune := c.tune
	c.tune = func(id string, cfg *Config) {
		tune(id, cfg)
		cfg.LargeReads, cfg.Machine = large, countedRanges{cfg.Machine, reads}
	}
	c.startAll()
	l := c.leader()
	var added []string
	for i := range 100 {
		added = append(added, strings.Repeat(fmt.Sprintf("%04d", i), entryBytes/4))
		l.mustDo(t, call.Write, "XADD", "s", fmt.Sprint(i+1), "f", added[i])
	}
	for _, page := range []struct {
		command        string
		entries, reads int
	}{
		{"XRANGE s - + COUNT 40", 40, 1},
		{"XREVRANGE s 40 - COUNT 100", 40, 1},
		{"XREAD COUNT 40 STREAMS s 0", 40, 1},
		{"XRANGE s - 10", 10, 1},
		{"XRANGE s - +", 100, 2},
		{"XREAD STREAMS s 0", 100, 2},
	} {
		reads.Store(0)
		reply := l.mustDo(t, call.Read, strings.Fields(page.command)...)
		values := slices.DeleteFunc(strings.Split(reply, "\r\n"), func(line string) bool { return len(line) < entryBytes })
		slices.Sort(values)
		if !slices.Equal(values, added[:page.entries]) {
			t.Fatalf("%s has %d values, which are not the first %d", page.command, len(values), page.entries)
		}
		if got := int(reads.Load()); got != page.reads {
			t.Errorf("%s ran %d times, want %d", page.command, got, page.reads)
		}
	}

	var clients account.Share
	clients.Set(held, 20<<20)
	late, done := newCall(call.Read, l.shard.lead.leads(), "XRANGE", "s", "-", "+", "COUNT", "10")
	late.TimeoutMS = 300
	l.shard.Submit(late)
	if _, err := await(t, done); !errors.Is(err, call.ErrOverloaded) {
		t.Errorf("a page while clients hold 20 of 32 MiB: %v", err)
	}
	l.mustDo(t, call.Read, "XRANGE", "s", "-", "+", "COUNT", "3")
	if left := large.making.Load(); left != 0 {
		t.Errorf("%d bytes still count as being made", left)
	}
}
