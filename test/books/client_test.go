package books

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"millrace/admin"
	"millrace/resp"
)

// entryID is the ID of an entry. The zero value is below all others.
type entryID struct{ ms, seq uint64 }

func parseID(v resp.Value) (id entryID) {
	ms, seq, _ := strings.Cut(string(v.Str), "-")
	id.ms, _ = strconv.ParseUint(ms, 10, 64)
	id.seq, _ = strconv.ParseUint(seq, 10, 64)
	return id
}

func (id entryID) String() string { return fmt.Sprintf("%d-%d", id.ms, id.seq) }

func (id entryID) less(o entryID) bool {
	return cmp.Or(cmp.Compare(id.ms, o.ms), cmp.Compare(id.seq, o.seq)) < 0
}

func maxID(a, b entryID) entryID {
	if a.less(b) {
		return b
	}
	return a
}

func minID(a, b entryID) entryID {
	if a.less(b) {
		return a
	}
	return b
}

// client is a connection to one node.
type client struct {
	conn *admin.Conn
	log  *history
}

func newClient(c *cluster, node int, log *history) *client {
	return &client{conn: admin.NewConn(c.t.Context(), c.listeners[node].dial(), 0), log: log}
}

// maxRepeats bounds how often a client sends a command again.
const maxRepeats = 5

// try sends a command, whose words are separated by blanks. Like a careful program, it repeats the command after a passing
// error. A read of new entries that is in doubt counts as empty, so the audit fails if it has stranded an entry.
func (c *client) try(line string) (resp.Value, error) {
	for repeats := 0; ; repeats++ {
		v, err := c.conn.Do(strings.Fields(line)...)
		if !admin.Passing(err) || repeats == maxRepeats {
			return v, err
		}
		c.log.note("%s: %v", line, err)
		if strings.HasSuffix(line, ">") && admin.Refused(err, "INDOUBT") {
			return resp.NullArray(), nil
		}
	}
}

// ask runs a command that must succeed, and leaves it out of the history.
func (c *client) ask(format string, args ...any) resp.Value {
	line := fmt.Sprintf(format, args...)
	v, err := c.try(line)
	if err != nil {
		c.log.fail("%s: %v", line, err)
	}
	return v
}

// do runs a command that must succeed.
func (c *client) do(format string, args ...any) resp.Value {
	v := c.ask(format, args...)
	c.log.note("%s: %s", strings.Join(strings.Fields(fmt.Sprintf(format, args...)), " "), brief(v))
	return v
}

// brief shows a reply without the fields of its entries.
func brief(v resp.Value) string {
	isEntry := len(v.Elems) == 2 && idPattern.Match(v.Elems[0].Str)
	if isEntry && v.Elems[1].Kind == resp.KindArray {
		return string(v.Elems[0].Str)
	}
	if v.Kind != resp.KindArray {
		return cmp.Or(admin.Plain(v), "null")
	}
	var parts []string
	for _, e := range v.Elems {
		parts = append(parts, brief(e))
	}
	return "[" + strings.Join(parts, " ") + "]"
}

var idPattern = regexp.MustCompile(`\b\d{13}-\d+\b`)

// history has the commands of a run and the findings of the audit, for the report of a failure.
type history struct {
	t     *testing.T
	seed  uint64
	start time.Time
	whole bool // a report leaves out no line

	mu    sync.Mutex
	lines []string // guarded by mu
}

func (h *history) note(format string, args ...any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lines = append(h.lines, fmt.Sprintf("%7.3fs  ", time.Since(h.start).Seconds())+fmt.Sprintf(format, args...))
}

// lastLines is how many lines at the end of the history each report has.
const lastLines = 12

var changesStream = regexp.MustCompile(`s  (XGROUP|XPART|XCFGSET)`)

// fail ends the run. Its report has the changes of the stream and its groups, the lines about the first ID in the message, and
// the last lines.
func (h *history) fail(format string, args ...any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	message := fmt.Sprintf(format, args...)
	id := idPattern.FindString(message)
	aboutEntry := regexp.MustCompile(`\b` + id + `\b`)
	var report []string
	for i, line := range h.lines {
		matters := changesStream.MatchString(line) || (id != "" && aboutEntry.MatchString(line))
		if h.whole || matters || i >= len(h.lines)-lastLines {
			report = append(report, line)
		}
	}
	h.t.Fatalf("%s\n%s\nFor the whole history: make books SEED=%d DURATION=0s", message, strings.Join(report, "\n"), h.seed)
}
