package main

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestHistoryPlan(t *testing.T) {
	for _, c := range []struct {
		shape     historyShape
		jetStream bool
		length    int
		memoryMiB int64
	}{
		{historyShape{size: 1024, streams: 4}, false, 16_400, 128},
		{historyShape{size: 1024, streams: 4}, true, 16_400, 128},
		{historyShape{size: 100, streams: 1000}, false, 700, 128},
		{historyShape{size: 100, streams: 4}, true, 32_800, 128},
		{historyShape{size: 1024, streams: 4, huge: true}, false, 163_900, 64},
	} {
		length, memory := c.shape.plan(64*mib, c.jetStream)
		if length != c.length || memory != c.memoryMiB*mib {
			t.Errorf("%+v: %d entries, %d MiB", c, length, memory/mib)
		}
	}
}

// memoryCursor reads the values of streams from a map.
type memoryCursor struct {
	streams map[string][][]byte
	rest    [][]byte
}

func (c *memoryCursor) close() {}

func (c *memoryCursor) rewind(_ context.Context, stream string) error {
	c.rest = c.streams[stream]
	return nil
}

func (c *memoryCursor) read(n int, each func([]byte)) error {
	for _, value := range c.rest[:n] {
		each(value)
	}
	c.rest = c.rest[n:]
	return nil
}

// A reader accepts what the fill wrote, and notices a value that is misplaced or damaged.
func TestHistoryValues(t *testing.T) {
	l := historyLoad{shape: historyShape{size: 100, streams: 8}, count: 2}
	h := &history{shape: l.shape, streams: names("history", 8), length: 5}
	a, b := h.streams[2], h.streams[3]
	for name, damage := range map[string]func(map[string][][]byte){
		"":                 func(map[string][][]byte) {},
		"another stream's": func(s map[string][][]byte) { s[b][4] = s[a][4] },
		"out of order":     func(s map[string][][]byte) { slices.Reverse(s[a]) },
		"a wrong end":      func(s map[string][][]byte) { s[b][0][99]++ },
		"too short":        func(s map[string][][]byte) { s[a][1] = nil },
	} {
		c := &memoryCursor{streams: map[string][][]byte{}}
		var batches []int
		h.batches([]string{a, b}, func(dst []byte, stream string, value []byte) []byte {
			c.streams[stream] = append(c.streams[stream], slices.Clone(value))
			return dst
		}, func(_ []byte, n int) error {
			batches = append(batches, n)
			return nil
		})
		if !slices.Equal(batches, []int{2, 2, 2, 2, 2}) {
			t.Fatalf("two streams that grow an entry at a time get batches of %v", batches)
		}
		damage(c.streams)
		c.rewind(t.Context(), a)
		if err := l.readStreams(t.Context(), h, c, 2, 2); (err == nil) != (name == "") {
			t.Errorf("%q: %v", name, err)
		}
	}
}

func TestCursorChecksPages(t *testing.T) {
	entry := func(id string) string { return "*2\r\n$4\r\n" + id + "\r\n*2\r\n$1\r\nv\r\n$1\r\nx\r\n" }
	const head = "*1\r\n*2\r\n$1\r\ns\r\n"
	for _, c := range []struct {
		command     readCommand
		reply, want string // want is the position of the cursor afterwards, or the error
	}{
		{byXRANGE, "*2\r\n" + entry("9-10") + entry("10-0"), "10-0"},
		{byXREAD, head + "*2\r\n" + entry("9-10") + entry("9-11"), "9-11"},
		{byGroup, head + "*1\r\n" + entry("9-10"), "9-10"},
		{byXREAD, head + "*1\r\n" + entry("9-10"), "got 1 of 2 entries"},
		{byXRANGE, "*2\r\n" + entry("10-0") + entry("10-0"), "the ID 10-0 follows 10-0"},
		{byXRANGE, "*2\r\n" + entry("8-10") + entry("10-0"), "the ID 8-10 follows 9-9"},
		{byXRANGE, "-ERR no\r\n", "the server answered -ERR no"},
	} {
		cursor := &redisCursor{command: c.command, after: "9-9"}
		err := cursor.advance([]byte(c.reply), 2, nil)
		got := cursor.after
		if err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("%s answered with %q: %s, want %s", c.command, c.reply, got, c.want)
		}
	}
}

func TestSequentialRate(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux drops files from the page cache")
	}
	dir := t.TempDir()
	os.WriteFile(filepath.Join(dir, "ballast"), make([]byte, 4096), 0o600)
	if rate, err := sequentialRate(dir, time.Millisecond); err == nil {
		t.Errorf("without a table: %v MiB/s", rate)
	}
	os.WriteFile(filepath.Join(dir, "000001.blob"), make([]byte, 4096), 0o600)
	if rate, err := sequentialRate(dir, time.Millisecond); err != nil || rate <= 0 {
		t.Errorf("%v MiB/s, %v", rate, err)
	}
}

func TestHistoryRows(t *testing.T) {
	all, err := chosenRows("history-*", true, false)
	if err != nil || len(all) != len(historyRows()) {
		t.Fatalf("%d rows, %v", len(all), err)
	}
	if one, err := chosenRows("history-1k*", true, true); err != nil || len(one) != 1 || one[0].key != "history-1k-single" {
		t.Errorf("one node gets the rows %v, %v", one, err)
	}
	medians := map[string]sample{millrace: {CPUUS: 0.5}, redis: {CPUUS: 0.7}}
	r := result{Systems: []label{{millrace, "M"}, {redis, "R"}}, Rows: []measured{{Key: "xlen", Medians: medians}, {Key: all[0].key, Medians: medians}}}
	table := strings.Join(strings.Fields(r.historyTable()), " ")
	if !strings.Contains(table, "| history-1k | 0.50 | 0.70 |") || strings.Contains(table, "xlen") {
		t.Error(table)
	}
}
