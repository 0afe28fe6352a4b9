package merged

import (
	"fmt"
	"testing"

	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/router/fanout/fanouttest"
)

// smallReplies is a cluster whose shards refuse a reply of more than so many bytes.
type smallReplies struct {
	*fanouttest.Cluster
	mostBytes int
}

func (c smallReplies) Do(calls []fanout.Call) []call.Result {
	results := c.Cluster.Do(calls)
	for i := range results {
		if len(results[i].Reply) > c.mostBytes {
			results[i] = call.Result{Reply: resp.Encode(resp.Err("EXECABORT the reply would take too much memory"), 3)}
		}
	}
	return results
}

// Each partition has most names. A reply that fits for the ordinary stream must fit for the partitioned one.
func TestManyConsumerNames(t *testing.T) {
	r := newGroupRig(t, 16, "")
	for i := range 200 {
		for p := i % 3; p < 16; p++ {
			r.both(p, fmt.Sprint("XREADGROUP GROUP g a-worker-that-has-ended-", i, " STREAMS @ >"))
		}
	}
	r.both(0, "XREADGROUP GROUP g only-here STREAMS @ >")
	for _, tc := range []struct {
		command, twin, line string
		mostBytes           int
	}{
		{"xinfo|groups", "XINFO GROUPS twin", "XINFO GROUPS s", 4 << 10},
		{"xinfo|consumers", "XINFO CONSUMERS twin g", "XINFO CONSUMERS s g", 32 << 10},
	} {
		request := Request{Cluster: smallReplies{r.Cluster, tc.mostBytes}, Layout: r.layout, Argv: fanouttest.Words(tc.line), Proto: 3}
		got, err := Funcs[tc.command](&request)
		if want := resp.Encode(r.Run(tc.twin), 3); err != nil || string(got) != string(want) {
			t.Errorf("%s: %.200q, %v; want %.200q", tc.line, got, err, want)
		}
	}
}
