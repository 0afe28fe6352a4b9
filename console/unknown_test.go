package console

import (
	"math"
	"slices"
	"strings"
	"testing"

	"millrace/resp"
)

func TestUnknownPointsAreGaps(t *testing.T) {
	nan := float32(math.NaN())
	c := newChart("lag", 1, entries, line{values: []float32{100, nan, 200, 200, nan}}, line{values: []float32{0}})
	want := []run{
		{"450,0.0 300,0.0 ", "450,0.0 300,0.0 300,100 450,100"},
		{"0,50.0 0,50.0 ", "0,50.0 0,50.0 0,100 0,100"},
	}
	if l := c.Lines[0]; !slices.Equal(l.Runs, want) || l.Now != unknown || c.Top != "200" {
		t.Errorf("runs %q, now %s, top %s", l.Runs, l.Now, c.Top)
	}
	if got := c.Data[1][1:]; !slices.Equal(got, []string{"200", unknown}) {
		t.Errorf("a second ago: %q", got)
	}
}

// A page that lacks a shard or a node does not say that there is nothing.
func TestPagesWithGaps(t *testing.T) {
	node := func(command string) resp.Value {
		switch strings.Split(command+",", ",")[1] {
		case "STREAMS", "GROUPS", "QUEUES":
			return resp.BulkString(`{"rows":[],"shards":[1],"missing":[2]}`)
		}
		return resp.BulkString(`{"missing":["node"]}`)
	}
	for _, page := range []string{"", "queues", "streams", "groups", "backups"} {
		w := request(node, "GET", page, "")
		for _, claim := range []string{"There are no", "Nothing was", ">No ", "None reported"} {
			if body := w.Body.String(); w.Code != 200 || strings.Contains(body, claim) || !strings.Contains(body, "answer") {
				t.Errorf("%q with status %d says %q\n%s", page, w.Code, claim, body)
			}
		}
	}
}

func TestPagesWithoutQueues(t *testing.T) {
	olderNode := func(command string) resp.Value {
		if strings.HasPrefix(command, "MILLRACE,QUEUES") {
			return resp.Err("ERR unknown subcommand")
		}
		return resp.BulkString(`{"rows":[{"stream":"orders","name":"billing"}]}`)
	}
	for _, page := range []string{"", "queues"} {
		w := request(olderNode, "GET", page, "")
		if body := w.Body.String(); w.Code != 200 || !strings.Contains(body, "group=billing") || !strings.Contains(body, "Unknown subcommand") || strings.Contains(body, "no lists") {
			t.Errorf("%q: status %d\n%s", page, w.Code, body)
		}
	}
}
