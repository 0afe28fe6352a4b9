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

// The span before a node's restart is marked, and seconds without commands are no fault.
func TestOverviewAfterARestart(t *testing.T) {
	node := func(command string) resp.Value {
		if strings.HasPrefix(command, "MILLRACE,HISTORY") {
			return resp.BulkString(`{"step_seconds":1,"nodes":{"old":{"writes":[0,0,0,0,0],"p99":[0,0,0,1,0]},"young":{"writes":[9,0]}}}`)
		}
		return resp.BulkString(`{}`)
	}
	page := request(node, "GET", "", "").Body.String()
	for _, want := range []string{"Node young has figures only for the last 2", `<rect width="450"`, "(lacks a node)", "p99 no commands", "line1 lone", "no groups that you may read"} {
		if !strings.Contains(page, want) {
			t.Errorf("the overview lacks %q\n%s", want, page)
		}
	}
}

// The charts of an emptied list end up to ten seconds ago, so their legends do not compete with the figures beside them.
func TestLegendsOfAnEmptiedList(t *testing.T) {
	node := func(command string) resp.Value {
		if strings.HasPrefix(command, "MILLRACE,QUEUES") {
			return resp.BulkString(`{"rows":[{"name":"q","oldest_ms":77000}]}`)
		}
		return resp.BulkString(`{"step_seconds":10,"nodes":{"a":{"added":[5],"age":[66]}}}`)
	}
	if page := request(node, "GET", "list?key=q", "").Body.String(); !strings.Contains(page, ">age <") || !strings.Contains(page, ">added <") || strings.Contains(page, "77 s") {
		t.Error(page)
	}
}

func TestPreviewHasAWayBack(t *testing.T) {
	node := func(command string) resp.Value {
		if strings.HasPrefix(command, "TYPE") {
			return resp.BulkString("list")
		}
		return resp.Int(1)
	}
	for page, back := range map[string]string{"do/empty-queue?key=q&db=1": "list?db=1&amp;key=q", ackPage: "group?group=g&amp;key=s"} {
		if body := request(node, "GET", page, "").Body.String(); !strings.Contains(body, back+`">Cancel<`) {
			t.Errorf("%s does not lead back to %s\n%s", page, back, body)
		}
	}
}
