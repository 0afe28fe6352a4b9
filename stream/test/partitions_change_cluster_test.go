package test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/courier"
	"millrace/router/fanout"
	"millrace/router/fanout/fanouttest"
	"millrace/state"
)

// changeRig is a cluster of three shards, and as much of a router as the tests of changes need.
type changeRig struct {
	*fanouttest.Cluster
	t *testing.T
}

func newChangeRig(t *testing.T) *changeRig {
	r := &changeRig{fanouttest.New(t, 3, 1000), t}
	t.Cleanup(func() {
		for _, s := range r.Shards {
			r.View(func(v kv.Reader) error { return state.Check(v, s.First, s.Last) })
		}
	})
	return r
}

// newSharesRig returns a cluster at level 4, where partitions have fixed shares of a limit, and one list of held keys.
func newSharesRig(t *testing.T) *changeRig {
	r := newChangeRig(t)
	r.setLevel(level.Four)
	return r
}

func (r *changeRig) setLevel(n uint8) {
	for _, s := range r.Shards {
		s.State.SetLevel(n)
	}
}

// layout returns the layout of a root, also while it is closed, or nil.
func (r *changeRig) layout(name string) *partition.Layout {
	r.t.Helper()
	switch v := r.Run("_XLAYOUT " + name); {
	case v.IsNull():
		return nil
	case v.IsErr():
		return partition.ParseRedirect(v.Str).Layout
	default:
		l, err := partition.DecodeLayout(v.Elems[0].Str)
		if err != nil {
			r.t.Fatal(err)
		}
		return l
	}
}

// begin sends a client's change to its root, and returns the reply or the intent.
func (r *changeRig) begin(line string) resp.Value {
	r.t.Helper()
	w := strings.Fields(line)
	salts := func(old []uint32) string {
		n, _ := strconv.Atoi(w[3])
		return strings.Trim(fmt.Sprint(partition.Place([]byte(w[2]), old, n, r.Slots())), "[]")
	}
	switch {
	case w[0] == "XPART" && w[1] != "SCALE":
		return r.Run(fmt.Sprint("_XCHANGE ", w[2], " ", w[1], " ", w[5], " ", salts(nil)))
	case w[0] == "XPART":
		l := r.layout(w[2])
		if l == nil {
			l = &partition.Layout{}
		}
		return r.Run(fmt.Sprint("_XCHANGE ", w[2], " SCALE ", w[3], " ", l.Version, " ", salts(l.Salts)))
	case w[0] == "XGROUP":
		return r.Run("_XCHANGE " + w[2] + " " + line)
	}
	return r.Run("_XCHANGE " + w[1] + " " + line)
}

// finish drives an intent, and returns the last reply as text.
func (r *changeRig) finish(begun resp.Value) string {
	r.t.Helper()
	v, err := courier.Finish(r, begun)
	if err != nil {
		return "INDOUBT"
	}
	return changeText(v)
}

func changeText(v resp.Value) string {
	if redirect := partition.ParseRedirect(v.Str); redirect != nil && redirect.Busy {
		return "busy"
	} else if redirect != nil {
		return "redirect"
	}
	switch {
	case v.IsNull():
		return "null"
	case v.Kind == resp.KindInt:
		return strconv.FormatInt(v.Int, 10)
	case v.Elems == nil:
		return string(v.Str)
	}
	var words []string
	for _, e := range v.Elems {
		words = append(words, changeText(e))
	}
	return strings.Join(words, " ")
}

// change makes changes. Each line is a command, and after " -> " the beginning of its reply, if that is not OK.
func (r *changeRig) change(lines ...string) {
	r.t.Helper()
	for _, line := range lines {
		line, want, ok := strings.Cut(line, " -> ")
		if !ok {
			want = "OK"
		}
		if got := r.finish(r.begin(line)); !strings.HasPrefix(got, want) {
			r.t.Fatalf("%.80s: got %q, want %q", line, got, want)
		}
	}
}

// on runs a command on partition p of a stream. Each @ stands for the tag of the partition.
func (r *changeRig) on(name string, p int, line string) resp.Value {
	r.t.Helper()
	return r.Run(strings.ReplaceAll(line, "@", string(partition.Name(nil, p, r.layout(name).Salts[p]))))
}

// expect checks that the reply of a command on partition p of s has some words.
func (r *changeRig) expect(p int, line, want string) {
	r.t.Helper()
	if got := changeText(r.on("s", p, line)); !strings.Contains(" "+got+" ", " "+want+" ") {
		r.t.Fatalf("partition %d: %s: got %q, want %q in it", p, line, got, want)
	}
}

// keyIn returns a key of partition p among n.
func keyIn(p, n int) string {
	for i := 0; ; i++ {
		if key := "k" + strconv.Itoa(i); partition.OfKey([]byte(key), n) == p {
			return key
		}
	}
}

// add adds an entry to s, and returns its ID.
func (r *changeRig) add(key string) string {
	r.t.Helper()
	v := r.on("s", r.layout("s").OfKey([]byte(key)), "XADD @s * k "+key)
	if v.IsErr() {
		r.t.Fatalf("XADD: %s", v.Str)
	}
	return string(v.Str)
}

// settle lets time pass, and does the work of all leaders until a release has gone down all generations.
func (r *changeRig) settle(d time.Duration) {
	r.t.Helper()
	r.Sleep(d)
	for range 4 {
		r.RunDue()
		for i := range r.Shards {
			if err := courier.Sweep(r, uint32(i)); err != nil {
				r.t.Fatal(err)
			}
		}
	}
}

// names returns the number of heads in the cluster.
func (r *changeRig) names() (n int) {
	r.View(func(v kv.Reader) error {
		it, err := v.Iter(kv.SlotBounds(0, kv.Slots-1))
		if err != nil {
			return err
		}
		for ok := it.First(); ok; ok = it.Next() {
			if strings.HasPrefix(state.PrintKey(it.Key()), "head ") {
				n++
			}
		}
		return it.Close()
	})
	return n
}

func (r *changeRig) wantNames(want int) {
	r.t.Helper()
	if got := r.names(); got != want {
		r.t.Fatalf("the cluster has %d names, want %d", got, want)
	}
}

func (r *changeRig) flush(shard uint32) {
	intercept := r.Intercept
	r.Intercept = nil
	r.Do([]fanout.Call{{Shard: shard, Kind: call.Write, Cmds: [][][]byte{fanouttest.Words("_FLUSH")}, Proto: 3}})
	r.Intercept = intercept
}

// before calls f before the call with the number n from now on, and reports through reached whether there was such a call.
func (r *changeRig) before(n int, f func()) (reached *bool) {
	reached = new(bool)
	r.Intercept = func(_ fanout.Call, run func() call.Result) call.Result {
		if n--; n < 0 {
			r.Intercept, *reached = nil, true
			f()
		}
		return run()
	}
	return reached
}
