package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"millrace/internal/bench/wire"
	"millrace/test/bench/machine"
)

// growth is a number that grows on a node without replicas, such as the entries of a stream. The
// same commands are measured at the first and at the last size.
type growth struct {
	key, what string
	sizes     [2]int
	// args are additional arguments of the server. If each size has other ones, each has a server of
	// its own.
	args func(size int) []string
	// add grows the data from one size to the next, the first from 0; nil: args do it.
	add    func(ctx context.Context, n *grown, from, to int) error
	probes func(size int) []probe
	// most is the largest size that -scale-by leads to; zero: there is none.
	most int
}

// probe is a command whose processor time is measured.
type probe struct {
	name string
	// words returns the i-th command. measure replaces it if the cost is not that of a command; it
	// returns microseconds.
	words   func(i int) []string
	measure func(ctx context.Context, b *bench, n *grown, size int) (float64, error)
	// size is set if the command is an XADD that gets a new value of this many bytes whenever it is sent.
	size int
}

// grown is the server of a growth.
type grown struct {
	*system
	dir   string
	conns []*wire.Conn // idle ones
}

func (n *grown) close() {
	for _, c := range n.conns {
		c.Close()
	}
	n.system.close()
	_ = os.RemoveAll(n.dir)
}

// cost is the processor time of a command at both sizes, in microseconds.
type cost struct {
	g    *growth
	name string
	at   [2]float64
}

func (c cost) ratio() float64 { return c.at[1] / c.at[0] }

// space is a number of bytes on disk and in the process: all, or those of one more entry, stream and so on.
type space struct {
	g            *growth
	disk, memory float64
}

// scaleText explains the tables.
const scaleText = `%s.

## Processor time of a command

Each command was measured at two sizes. The ratio is the cost at the large size divided by the cost at the small one. With a
ratio near 1, the size does not matter. A search in a tree rises like the logarithms of the sizes. A ratio far above both
is a fault. # is a random number up to the size.

%s
## Room for one more

The growth of the state on disk and of the process between both sizes, divided by the difference of the sizes. The process
also grows by buffers that do not depend on the size.

%s`

// scale measures the growths with the given keys, and prints the costs by how much they rise.
func (b *bench) scale(ctx context.Context, w io.Writer) error {
	var costs []cost
	var spaces []space
	chosen, err := chosenGrowths(b.only)
	if err != nil {
		return err
	}
	for _, g := range chosen {
		if g.sizes[1] *= max(1, b.scaleBy); g.most > 0 {
			g.sizes[1] = min(g.sizes[1], g.most)
		}
		c, s, err := b.grow(ctx, &g)
		if err != nil {
			return fmt.Errorf("%s: %w", g.key, err)
		}
		costs, spaces = append(costs, c...), append(spaces, s)
	}
	slices.SortStableFunc(costs, func(x, y cost) int { return cmp.Compare(y.ratio(), x.ratio()) })
	fmt.Fprintf(w, scaleText, machine.Describe(b.dir), costTable(costs), spaceTable(spaces))
	return nil
}

// chosenGrowths returns the growths whose keys are in only, or all if it is empty.
func chosenGrowths(only string) ([]growth, error) {
	keys := strings.FieldsFunc(only, func(r rune) bool { return r == ',' })
	for _, k := range keys {
		if !slices.Contains(growthKeys(), k) {
			return nil, fmt.Errorf("nothing grows by the name %q, only %s", k, strings.Join(growthKeys(), ", "))
		}
	}
	return slices.DeleteFunc(slices.Clone(growths), func(g growth) bool { return len(keys) > 0 && !slices.Contains(keys, g.key) }), nil
}

// runScale runs scale in a temporary directory.
func runScale(ctx context.Context, o *options) error {
	dir, err := os.MkdirTemp(o.dir, "millrace-scale-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	b := &bench{options: o, dir: dir, began: time.Now()}
	return b.scale(ctx, os.Stdout)
}

// grow measures one growth.
func (b *bench) grow(ctx context.Context, g *growth) (costs []cost, room space, err error) {
	var n *grown
	defer func() {
		if n != nil {
			n.close()
		}
	}()
	var before space // at the size before, with the data of its probes
	for i, size := range g.sizes {
		from := 0
		if i > 0 && g.add != nil {
			from = g.sizes[i-1]
		}
		if from == 0 {
			if n != nil {
				n.close()
			}
			if n, err = b.startGrown(g, size); err != nil {
				return nil, room, err
			}
		}
		b.say("%s: %s", g.key, number(float64(size)))
		if g.add != nil {
			if err := g.add(ctx, n, from, size); err != nil {
				return nil, room, err
			}
		}
		b.systems = []*system{n.system}
		b.settle(ctx)
		after := n.room()
		if i > 0 {
			more := float64(size - g.sizes[i-1])
			room = space{g, (after.disk - before.disk) / more, (after.memory - before.memory) / more}
		}
		for k, p := range g.probes(size) {
			us, err := b.probe(ctx, n, p, size)
			if err != nil {
				return nil, room, fmt.Errorf("%s: %w", p.name, err)
			}
			b.say("  %-40s %s µs", p.name, number(us))
			if i == 0 {
				costs = append(costs, cost{g: g, name: p.name})
			}
			costs[k].at[i] = us
		}
		if before = after; g.add != nil {
			b.settle(ctx)
			before = n.room()
		}
	}
	return costs, room, nil
}

// room returns the size of the state on disk and of the process.
func (n *grown) room() space {
	return space{disk: folderSize(filepath.Join(n.dir, "node1", "state")), memory: float64(procField(n.pids[0], "status", "VmRSS:") << 10)}
}

func (b *bench) startGrown(g *growth, size int) (*grown, error) {
	args := []string{"--shards", "1"}
	if g.args != nil {
		args = g.args(size)
	}
	dir := filepath.Join(b.dir, "scale-"+g.key+strconv.Itoa(size))
	s, err := startMillrace(dir, 1, false, args...)
	if err != nil {
		return nil, err
	}
	return &grown{system: s, dir: dir}, nil
}

// Each probe sends its commands on some connections, with some in flight on each.
const (
	probeTime  = 2 * time.Second
	probeConns = 4
	probeDepth = 16
)

func (b *bench) probe(ctx context.Context, n *grown, p probe, size int) (float64, error) {
	if p.measure != nil {
		return p.measure(ctx, b, n, size)
	}
	i := 0
	sc := newScript(512, probeDepth, "", func(dst []byte) []byte {
		i++
		return wire.Request(dst, p.words(i)...)
	})
	sc.size = p.size
	c, err := n.dial(ctx, n.addrs[0])
	if err != nil {
		return 0, err
	}
	defer c.Close()
	if err := c.Command(p.words(i)...); err != nil { // the lanes do not look for errors
		return 0, err
	}
	var lanes []lane
	defer func() { closeLanes(lanes) }()
	for c := range probeConns {
		l, err := sc.lane(ctx, n.system, n.addrs[0], c*len(sc.batches)/probeConns)
		if err != nil {
			return 0, err
		}
		lanes = append(lanes, l)
	}
	got, err := drive(ctx, n.pids, lanes, probeTime)
	return got.CPUUS, err
}

// feed sends the commands from number from to number to, excluded, on some connections. With one
// connection they arrive in order.
func (n *grown) feed(ctx context.Context, conns, from, to int, words func(i int) []string) error {
	return parallel(conns, func(worker int) error {
		c, err := n.dial(ctx, n.addrs[0])
		if err != nil {
			return err
		}
		defer c.Close()
		const depth = 500
		var batch []byte
		for i := from + worker; i < to; {
			sent := 0
			for batch = batch[:0]; sent < depth && i < to; i += conns {
				batch = wire.Request(batch, words(i)...)
				sent++
			}
			if err := c.Send(batch); err != nil {
				return err
			}
			for range sent {
				if _, err := c.Reply(false); err != nil {
					return err
				}
				if c.Head[0] == '-' {
					return fmt.Errorf("the server answered %s", c.Head)
				}
			}
		}
		return nil
	})
}

// folderSize returns the bytes of all files below dir.
func folderSize(dir string) (total float64) {
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return nil // files come and go
		}
		if info, err := d.Info(); err == nil {
			total += float64(info.Size())
		}
		return nil
	})
	return total
}

// costTable shows the costs with the ratio of the logarithms of the sizes. A ratio far above it
// belongs to a cost that rises faster than logarithmically.
func costTable(costs []cost) string {
	t := [][]string{{"command", "what grows", "from", "to", "µs", "µs", "ratio", "of logarithms"}}
	for _, c := range costs {
		from, to := float64(c.g.sizes[0]), float64(c.g.sizes[1])
		t = append(t, []string{c.name, c.g.what, number(from), number(to), number(c.at[0]), number(c.at[1]), number(c.ratio()),
			number(math.Log(to) / math.Log(max(2, from)))})
	}
	return markdown(t)
}

func spaceTable(spaces []space) string {
	t := [][]string{{"one more of", "bytes on disk", "bytes in memory"}}
	for _, s := range spaces {
		t = append(t, []string{s.g.what, number(max(0, s.disk)), number(max(0, s.memory))})
	}
	return markdown(t)
}
