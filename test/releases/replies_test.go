package releases

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"millrace/admin"
	"millrace/resp"
	"millrace/test/cluster"
)

func TestMain(m *testing.M) { os.Exit(cluster.RunMain(m)) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// connect returns a connection that speaks RESP3, in which the replies of XINFO are maps.
func connect(t *testing.T, n *cluster.Node) *admin.Conn {
	t.Helper()
	nc, err := net.Dial("tcp", n.Addr.Client)
	must(t, err)
	c := admin.NewConn(t.Context(), nc, 0)
	t.Cleanup(c.Close)
	do(t, c, "HELLO", "3")
	return c
}

// long keeps scripts and files of replies short. LARGE stands for 64 KiB. NEAR and one more byte are the longest member of level 4.
var long = strings.NewReplacer("LARGE", strings.Repeat("x", 64<<10), "NEAR", strings.Repeat("x", 64<<10-2))

// do runs a command that must succeed, with the replacements of long. It waits for a shard that has no leader yet.
func do(t *testing.T, c *admin.Conn, words ...string) resp.Value {
	t.Helper()
	args := make([]string, len(words))
	for i, word := range words {
		args[i] = long.Replace(word)
	}
	for deadline := time.Now().Add(cluster.HealthyTimeout); ; time.Sleep(50 * time.Millisecond) {
		v, err := c.Do(args...)
		if err == nil {
			return v
		}
		if !admin.Refused(err, "CLUSTERDOWN", "TRYAGAIN", "LOADING") || time.Now().After(deadline) {
			t.Fatalf("%.200s: %v", strings.Join(words, " "), err)
		}
	}
}

// exchange is a command, and the reply of a release.
type exchange struct {
	Command []string `json:"command"`
	Reply   any      `json:"reply"`
	// Until is the time from which the reply may be another one, because a scheduled entry is due. Zero means never.
	Until time.Time `json:"until,omitzero"`
}

// volatile are the fields that depend on the present time or on the layout of the data.
var volatile = []string{"radix-tree-keys", "radix-tree-nodes", "pids-tracked", "iids-tracked", "lag-ms"}

// maxPlain is the length of the longest string that a file of replies has in full.
const maxPlain = 100

func digest(b []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(b)) }

// plain converts a reply to the types of JSON. A long string becomes its hash.
func plain(v resp.Value) any {
	switch {
	case v.Kind == resp.KindMap:
		fields := map[string]any{}
		for pair := range slices.Chunk(v.Elems, 2) {
			name := string(pair[0].Str)
			if len(name) > maxPlain {
				name = digest(pair[0].Str)
			}
			if !slices.Contains(volatile, name) {
				fields[name] = plain(pair[1])
			}
		}
		return fields
	case v.Kind == resp.KindArray, v.Kind == resp.KindSet:
		elems := []any{}
		for _, e := range v.Elems {
			elems = append(elems, plain(e))
		}
		return elems
	case v.IsNull():
		return nil
	case v.Kind == resp.KindDouble:
		return fmt.Sprint(v.Float)
	case len(v.Str) > maxPlain:
		return digest(v.Str)
	}
	return strings.Trim(fmt.Sprintf("%+q", admin.Plain(v)), `"`)
}

// difference returns the place where got lacks something of want, or "". A later version may add fields to a map, and
// may know a value that was null.
func difference(want, got any) string {
	switch want := want.(type) {
	case map[string]any:
		got, _ := got.(map[string]any)
		for name, value := range want {
			if name == "fence" && number(got[name]) > number(value) && value != nil {
				continue // a restore raises fences, so that no writer of the old cluster holds one
			}
			if d := difference(value, got[name]); d != "" {
				return name + ": " + d
			}
		}
	case []any:
		elems, _ := got.([]any)
		if len(elems) != len(want) {
			return fmt.Sprintf("got %v, want %v", got, want)
		}
		for i := range want {
			if d := difference(want[i], elems[i]); d != "" {
				return fmt.Sprintf("%d: %s", i, d)
			}
		}
	case string:
		if got != want {
			return fmt.Sprintf("got %v, want %v", got, want)
		}
	}
	return ""
}

// number returns the value of an integer that plain has converted, or 0.
func number(v any) uint64 {
	n, _ := strconv.ParseUint(fmt.Sprint(v), 10, 64)
	return n
}

// compare sends the commands of a file to a node, and compares the replies with those of the release.
func compare(t *testing.T, n *cluster.Node, file string) {
	t.Helper()
	b, err := os.ReadFile(file)
	must(t, err)
	var exchanges []exchange
	must(t, json.Unmarshal(b, &exchanges))
	c := connect(t, n)
	for _, e := range exchanges {
		got := plain(do(t, c, e.Command...))
		if d := difference(e.Reply, got); d != "" && (e.Until.IsZero() || time.Now().Before(e.Until)) {
			t.Errorf("%s: %s", strings.Join(e.Command, " "), d)
		}
	}
}
