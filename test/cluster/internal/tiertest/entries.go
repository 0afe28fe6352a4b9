package tiertest

import (
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

// ValueBytes is the size of a Value. 256 entries make a MiB.
const ValueBytes = 4 << 10

// Value returns the value of the entry i-0, which cannot be compressed.
func Value(i int) string {
	var seed [32]byte
	copy(seed[:], strconv.Itoa(i))
	b := make([]byte, ValueBytes)
	_, _ = rand.NewChaCha8(seed).Read(b) // it never fails
	return string(b)
}

// ID returns the ID i-0.
func ID(i int) string { return fmt.Sprint(i, "-0") }

// AddEntries adds the entries from first-0 to last-0, each with its Value in the field v.
func AddEntries(t *testing.T, n *cluster.Node, key string, first, last int) {
	t.Helper()
	cl := cluster.NewClient(n.Addr.Client)
	defer cl.Close()
	for first <= last {
		p := cl.Pipeline()
		for ; first <= last && p.Len() < 128; first++ {
			p.Do(t.Context(), "XADD", key, ID(first), "v", Value(first))
		}
		if _, err := p.Exec(t.Context()); err != nil {
			t.Fatalf("XADD before %d: %v", first, err)
		}
	}
}

// FillCold gives a new stream the entries from 1-0 to last-0, and waits until less than a MiB of them is hot.
func FillCold(t *testing.T, n *cluster.Node, key string, last int) {
	t.Helper()
	AddEntries(t, n, key, 1, last)
	cluster.WantReply(t, n, "XCFGSET "+key+" LOCAL-MAXBYTES 1mb", "OK")
	AwaitUploads(t, n, key)
}

// AwaitUploads waits until a stream has cold entries, and is within its LOCAL-MAXBYTES.
func AwaitUploads(t *testing.T, n *cluster.Node, key string) {
	t.Helper()
	cluster.Eventually(t, key+" is within its local limit", func() bool {
		return PolicyNumber(n, key, "cold-entries") > 0 && PolicyNumber(n, key, "local-bytes") <= PolicyNumber(n, key, "local-maxbytes")
	})
}

// PolicyNumber returns a field of XINFO STREAM key POLICY, or -1 if the command fails or the field is no number.
func PolicyNumber(n *cluster.Node, key, field string) int64 {
	number := int64(-1)
	_, rest, _ := strings.Cut(cluster.Reply(n, "XINFO STREAM "+key+" POLICY"), field+":")
	_, _ = fmt.Sscan(strings.TrimSuffix(rest, "]"), &number) // a failure leaves -1
	return number
}

// WantEntries checks that XRANGE finds exactly the entries from first-0 to last-0.
func WantEntries(t *testing.T, n *cluster.Node, key string, first, last int) {
	t.Helper()
	cl := cluster.NewClient(n.Addr.Client)
	defer cl.Close()
	WantPages(t, first, last, func(after string) ([]redis.XMessage, error) {
		return cl.XRangeN(t.Context(), key, "("+after, "+", 200).Result()
	})
}

// WantPages checks that next returns the entries from first-0 to last-0, and then none. It gets the last ID so far.
func WantPages(t *testing.T, first, last int, next func(after string) ([]redis.XMessage, error)) {
	t.Helper()
	for i, after := first, "0-0"; ; {
		page, err := next(after)
		if err != nil || len(page) == 0 && i != last+1 {
			t.Fatalf("the entries end after %s, want %d-0: %v", after, last, err)
		}
		if len(page) == 0 {
			return
		}
		for _, m := range page {
			if v, _ := m.Values["v"].(string); m.ID != ID(i) || v != Value(i) {
				t.Fatalf("%s with the value %.16s… follows %s, want %s", m.ID, hex.EncodeToString([]byte(v)), after, ID(i))
			}
			i, after = i+1, m.ID
		}
	}
}

// MakeCold moves all entries of a stream to the bucket. Later entries stay hot.
func MakeCold(t *testing.T, n *cluster.Node, key string) {
	t.Helper()
	cluster.MustPlay(t, n, key, fmt.Sprintf(`XCFGSET KEY LOCAL-MAXAGE 1s
		until XINFO STREAM KEY POLICY => .*,cold-entries,%s,.*
		XCFGSET KEY LOCAL-MAXAGE 1d`, cluster.Reply(n, "XLEN "+key)))
}
