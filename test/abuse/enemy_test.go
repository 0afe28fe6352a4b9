package abuse

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
	"unsafe"

	"millrace/node"
)

// ordersVar is the environment variable that makes this program run a pattern and nothing else.
// The well-behaved clients are in another process. Otherwise, they would wait for the garbage
// collector of the enemies, and not only for the nodes.
const ordersVar = "MILLRACE_ABUSE_ORDERS"

// orders is what a process of enemies has to know.
type orders struct {
	Pattern string
	Nodes   []node.Addresses
	Spell   time.Duration
	Arrival time.Duration // of strangers: see arrival
}

// run lets a pattern loose for the time that the flags give it.
func (s *siege) run(p *pattern) {
	o := orders{Pattern: p.name, Spell: *spell}
	for _, n := range s.c.Nodes {
		o.Nodes = append(o.Nodes, n.Addr)
	}
	o.let(s.t)
}

// let runs the pattern in a process of its own, and returns the time of a processor that it took.
func (o *orders) let(t *testing.T) time.Duration {
	b, err := json.Marshal(o)
	if err != nil {
		t.Fatal(err)
	}
	argv := []string{"nice", "-n", strconv.Itoa(*niceness), os.Args[0]}
	if *niceness == 19 {
		argv = append([]string{"chrt", "--idle", "0"}, argv...)
	}
	if *cpus != "" {
		argv = append([]string{"taskset", "-c", *cpus}, argv...)
	}
	cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
	cmd.Env = append(os.Environ(), ordersVar+"="+string(b))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%s: the enemies ended with %v\n%s", o.Pattern, err, out)
	}
	return cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
}

// obey runs the pattern of the orders, and returns the exit code of the process.
func obey(text string) int {
	var o orders
	if err := json.Unmarshal([]byte(text), &o); err != nil {
		fmt.Println(err)
		return 1
	}
	if o.Pattern == strangers {
		o.besiege()
		return 0
	}
	for _, p := range patterns {
		if p.name == o.Pattern {
			o.attack(p)
			return 0
		}
	}
	fmt.Println("no such pattern")
	return 1
}

func (o *orders) attack(p *pattern) {
	ctx, cancel := context.WithTimeout(context.Background(), o.Spell)
	defer cancel()
	var wg sync.WaitGroup
	for i := range p.clients {
		wg.Go(func() {
			for ctx.Err() == nil {
				at := o.Nodes[i%len(o.Nodes)]
				addr := at.Client
				if p.port != nil {
					addr = p.port(at, i)
				}
				if e := dial(ctx, addr, i); e != nil {
					p.run(e)
					e.nc.Close()
				}
				nap(ctx, 300*time.Millisecond)
			}
		})
	}
	wg.Wait()
}

// nap sleeps for d, or until ctx ends.
func nap(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// enemy is one connection of a pattern. The server may close it at any time, so no method
// reports errors.
type enemy struct {
	ctx context.Context
	nc  net.Conn
	i   int // its number
}

// dial returns a connection with small buffers, so that bytes wait in the server and not on the
// way; nil if it is refused. It is closed when ctx ends.
func dial(ctx context.Context, addr string, i int) *enemy {
	d := net.Dialer{Timeout: time.Second}
	nc, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil
	}
	_ = nc.(*net.TCPConn).SetReadBuffer(4 << 10) // only makes the pattern worse
	context.AfterFunc(ctx, func() { nc.Close() })
	return &enemy{ctx: ctx, nc: nc, i: i}
}

// raw sends texts, without a copy of a large one.
func (e *enemy) raw(texts ...string) {
	for _, text := range texts {
		_, _ = e.nc.Write(unsafe.Slice(unsafe.StringData(text), len(text)))
	}
}

// send sends a command n times in one go.
func (e *enemy) send(n int, words ...string) {
	texts := []string{fmt.Sprintf("*%d\r\n", len(words))}
	size := 0
	for _, w := range words {
		texts = append(texts, fmt.Sprintf("$%d\r\n", len(w)), w, "\r\n")
		size += len(w)
	}
	if size < 2<<10 {
		e.raw(strings.Repeat(strings.Join(texts, ""), n))
		return
	}
	for ; n > 0 && e.ctx.Err() == nil; n-- {
		e.raw(texts...)
	}
}

// name returns the name of a target that belongs to the connection.
func (e *enemy) name(kind string) string { return fmt.Sprint(kind, e.i%targets) }

// stay keeps the connection open without reading.
func (e *enemy) stay() { <-e.ctx.Done() }

// read takes all replies until the server closes the connection.
func (e *enemy) read() { _, _ = io.Copy(io.Discard, bufio.NewReader(e.nc)) }

// sip takes replies slowly: 64 KiB every 50 ms.
func (e *enemy) sip() {
	for e.ctx.Err() == nil {
		if _, err := io.CopyN(io.Discard, e.nc, 64<<10); err != nil {
			return
		}
		nap(e.ctx, 50*time.Millisecond)
	}
}
