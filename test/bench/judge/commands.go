package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"millrace/internal/bench/wire"
	"millrace/test/bench/machine"
)

// commandSizes are the numbers of elements in a key: a tutorial's, and 100 and 10,000 times as many.
var commandSizes = []int{10, 1_000, 100_000}

const (
	// mostGrowth is the factor by which a command's ratio to Redis may grow.
	mostGrowth = 3
	// waveElements are added to a key before they are removed again. They are many, so that they reach the disk.
	waveElements = 20_000
	// chunkElements are added or removed with one batch.
	chunkElements = 1_000
	// A batch has up to mostDepth repetitions of a row, and fewer if it would take more than turnCPU.
	mostDepth = 128
	// A turn ends after turnSteps repetitions, so that a fresh key stays fresh, or after turnCPU of the server's time.
	turnSteps = 1024
	turnCPU   = 30 * time.Millisecond
	// commandsSettle bounds the wait for compactions before the rows of one size.
	commandsSettle = 3 * time.Second
)

// commandsText explains the table.
const commandsText = `%s.

Each figure is the processor time of one node of Millrace, divided by that of Redis. The columns are the numbers of elements in
the key, and %s elements have passed through a used key. Growth is the largest ratio of a row, divided by its first one.
A "!" marks a growth above %d. The times are those of Millrace and Redis for the largest ratio, for all commands of the row.

%s`

// runCommands measures the rows of subjects.go on one node of Millrace and on Redis, and prints by how much their ratios grow.
func runCommands(ctx context.Context, o *options) error {
	chosen, err := chosenSubjects(o.only)
	switch {
	case err != nil:
		return err
	case o.rounds < 1 || o.passed < 1:
		return fmt.Errorf("%d rounds and %d passed elements: both must be above zero", o.rounds, o.passed)
	case o.before != "":
		return errors.New("-commands measures one binary: name it with -server instead of -before")
	}
	dir, err := os.MkdirTemp(o.dir, "millrace-commands-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	o.single, o.peers = true, redis
	b := &bench{options: o, dir: dir, began: time.Now()}
	defer b.close()
	if err := b.start(ctx); err != nil {
		return err
	}
	run := commandRun{bench: b}
	for i, s := range b.systems {
		c, err := dialCommands(ctx, s)
		if err != nil {
			return fmt.Errorf("%s: %w", s.key, err)
		}
		defer c.conn.Close()
		run.clients[i] = c
	}
	var all []commandCosts
	for _, s := range chosen {
		costs, err := run.subject(ctx, &s)
		if err != nil {
			return fmt.Errorf("%s: %w", s.key, err)
		}
		all = append(all, costs...)
	}
	writeCommandCosts(os.Stdout, machine.Describe(dir).String(), o.passed, all)
	return nil
}

// chosenSubjects returns the subjects with the rows that only names, by their own keys or by those of their subjects. An empty only names all.
func chosenSubjects(only string) (chosen []subject, err error) {
	keys, unknown := list(only), list(only)
	for _, s := range subjects {
		var rows []commandRow
		for _, r := range s.rows {
			namesRow := func(key string) bool { return key == r.key || key == s.key }
			if len(keys) == 0 || slices.ContainsFunc(keys, namesRow) {
				rows = append(rows, r)
			}
			unknown = slices.DeleteFunc(unknown, namesRow)
		}
		if len(rows) > 0 {
			s.rows = rows
			chosen = append(chosen, s)
		}
	}
	if len(unknown) > 0 {
		return nil, fmt.Errorf("-commands has no row %q, only %s", unknown[0], commandKeys())
	}
	return chosen, nil
}

// commandKeys lists the subjects, each with its rows in brackets.
func commandKeys() string {
	var all []string
	for _, s := range subjects {
		var rows []string
		for _, r := range s.rows {
			rows = append(rows, r.key)
		}
		all = append(all, s.key+" ("+strings.Join(rows, ", ")+")")
	}
	return strings.Join(all, ", ")
}

// commandRun does the same on both servers.
type commandRun struct {
	bench   *bench
	clients [2]*commandClient // of Millrace and of Redis
}

// subject measures the rows of s at each size, first on a fresh key and then on a used one.
//
// Most of the time goes into the elements that pass. So they pass once, at the first size, and the same key then grows.
// At each later size one more wave passes, because compactions may have removed the older tombstones.
func (r *commandRun) subject(ctx context.Context, s *subject) ([]commandCosts, error) {
	costs := make([]commandCosts, len(s.rows))
	for _, passing := range []int{0, r.bench.passed} {
		if err := r.onBoth(func(c *commandClient) error { return c.reset(s) }); err != nil {
			return nil, err
		}
		for _, size := range commandSizes {
			if err := r.onBoth(func(c *commandClient) error { return c.prepare(s, size, passing) }); err != nil {
				return nil, err
			}
			r.bench.settleWithin(ctx, commandsSettle)
			r.bench.say("%s: %d elements, after %d have passed", s.key, size, r.clients[0].elements.oldest-firstElement)
			for i, row := range s.rows {
				cost, err := r.row(s, row)
				if err != nil {
					return nil, fmt.Errorf("%s at %d elements: %w", row.key, size, err)
				}
				r.bench.say("  %-14s %s", row.key, cost)
				costs[i].row, costs[i].cells = row, append(costs[i].cells, cost)
			}
			passing = min(passing, waveElements)
		}
	}
	return costs, nil
}

func (r *commandRun) row(s *subject, row commandRow) (cost costPair, err error) {
	for i, c := range r.clients {
		if cost[i], err = c.measure(s, row, r.bench.rounds); err != nil {
			return cost, fmt.Errorf("%s: %w", c.system.key, err)
		}
	}
	return cost, nil
}

func (r *commandRun) onBoth(f func(c *commandClient) error) error {
	return parallel(len(r.clients), func(i int) error {
		if err := f(r.clients[i]); err != nil {
			return fmt.Errorf("%s: %w", r.clients[i].system.key, err)
		}
		return nil
	})
}

// commandClient is the only connection to a server. It uses a numbered database, as frameworks do.
type commandClient struct {
	system   *system
	conn     *wire.Conn
	sha      string // of callScript
	elements elements
}

// callScript runs the command of a line that begins with the word "script".
const callScript = "return redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))"

func dialCommands(ctx context.Context, s *system) (*commandClient, error) {
	conn, err := s.dial(ctx, s.addrs[0])
	if err != nil {
		return nil, err
	}
	sha, err := conn.Ask("SCRIPT", "LOAD", callScript)
	if err := errors.Join(err, conn.Command("SELECT", "1")); err != nil {
		conn.Close()
		return nil, err
	}
	return &commandClient{system: s, conn: conn, sha: string(sha.Str)}, nil
}

// send sends commands as one pipeline, and fails if a reply is an error.
func (c *commandClient) send(commands [][]string) error {
	var batch []byte
	for _, args := range commands {
		if args[0] == "script" {
			args = append([]string{"EVALSHA", c.sha, "1", args[2], args[1]}, args[3:]...)
		}
		batch = wire.Request(batch, args...)
	}
	if err := c.conn.Send(batch); err != nil {
		return err
	}
	for _, args := range commands {
		if _, err := c.conn.Reply(false); err != nil {
			return err
		}
		if c.conn.Head[0] == '-' {
			return fmt.Errorf("%.80s: the server answered %s", strings.Join(args, " "), c.conn.Head)
		}
	}
	return nil
}

// reset removes all keys, and sets s up without elements.
func (c *commandClient) reset(s *subject) error {
	c.elements = newElements()
	if err := c.conn.Command("FLUSHALL"); err != nil {
		return err
	}
	for _, line := range s.setup {
		if err := c.conn.Command(strings.Fields(line)...); err != nil {
			return err
		}
	}
	return nil
}

// prepare grows the key to size, and then lets some elements pass through it.
func (c *commandClient) prepare(s *subject, size, passing int) error {
	inChunks := func(change func([]string, int) [][]string, lines []string, count int) (err error) {
		for ; count > 0 && err == nil; count -= chunkElements {
			err = c.send(change(lines, min(count, chunkElements)))
		}
		return err
	}
	if err := inChunks(c.elements.fill, s.fill, size-c.elements.size()); err != nil {
		return err
	}
	for ; passing > 0; passing -= waveElements {
		wave := min(passing, waveElements)
		if err := inChunks(c.elements.fill, s.fill, wave); err != nil {
			return err
		}
		if err := inChunks(c.elements.drain, s.drain, wave); err != nil {
			return err
		}
	}
	return nil
}

// measure returns the server's microseconds for one repetition of a row: the median of some turns.
// It fails if the row changes the length of the key, because its commands then do not find the elements that they name.
func (c *commandClient) measure(s *subject, row commandRow, turns int) (float64, error) {
	lengthBefore, err := c.length(s)
	if err != nil {
		return 0, err
	}
	depth, err := c.warmUp(row)
	if err != nil {
		return 0, err
	}
	samples := make([]sample, turns)
	for i := range samples {
		if samples[i], err = c.turn(row, depth, turnSteps); err != nil {
			return 0, err
		}
	}
	lengthAfter, err := c.length(s)
	if err == nil && lengthAfter != lengthBefore {
		err = fmt.Errorf("%s has changed from %d to %d", s.length, lengthBefore, lengthAfter)
	}
	return median(samples).Value, err
}

// warmUp repeats a row in batches that double, and returns the depth for its turns. Only a second slow batch
// ends the doubling early, because a compaction may have fallen into the first.
func (c *commandClient) warmUp(row commandRow) (int, error) {
	depth := 1
	for slow := 0; depth < mostDepth && slow < 2; {
		got, err := c.turn(row, depth, depth)
		if err != nil {
			return 0, err
		}
		if got.Value*float64(2*depth) > us(turnCPU) {
			slow++
		} else {
			depth, slow = 2*depth, 0
		}
	}
	return depth, nil
}

func (c *commandClient) length(s *subject) (int64, error) {
	if s.length == "" {
		return 0, nil
	}
	v, err := c.conn.Ask(strings.Fields(s.length)...)
	return v.Int, err
}

// turn repeats a row in batches of depth, up to steps times, and returns the server's microseconds for each repetition.
func (c *commandClient) turn(row commandRow, depth, steps int) (sample, error) {
	began, err := processorTime(c.system.pids[0])
	if err != nil {
		return sample{}, err
	}
	done, now := 0, began
	for ; done < steps && now-began < turnCPU; done += depth {
		var commands [][]string
		for range depth {
			commands = append(commands, c.elements.step(row.lines)...)
		}
		if err := c.send(commands); err != nil {
			return sample{}, err
		}
		if now, err = processorTime(c.system.pids[0]); err != nil {
			return sample{}, err
		}
	}
	return sample{Value: us(now-began) / float64(done)}, nil
}

// processorTime reads the processor clock of a process on Linux. The ticks that used counts are too coarse for a turn of some milliseconds.
func processorTime(pid int) (time.Duration, error) {
	var t unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|2), &t); err != nil { // the ID is that of clock_getcpuclockid(3)
		return 0, fmt.Errorf("read the processor clock of process %d: %w", pid, err)
	}
	return time.Duration(t.Nano()), nil
}

// costPair holds the microseconds of Millrace and of Redis.
type costPair [2]float64

func (p costPair) ratio() float64 { return p[0] / p[1] }

func (p costPair) String() string { return number(p[0]) + " / " + number(p[1]) + " µs" }

// commandCosts are the results of a row: for each of commandSizes on the fresh key, and then on the used one.
type commandCosts struct {
	row   commandRow
	cells []costPair
}

func (c commandCosts) worst() costPair {
	return slices.MaxFunc(c.cells, func(x, y costPair) int { return cmp.Compare(x.ratio(), y.ratio()) })
}

func (c commandCosts) growth() float64 { return c.worst().ratio() / c.cells[0].ratio() }

// writeCommandCosts prints the rows, the greatest growth first.
func writeCommandCosts(w io.Writer, where string, passed int, all []commandCosts) {
	slices.SortStableFunc(all, func(x, y commandCosts) int { return cmp.Compare(y.growth(), x.growth()) })
	titles := []string{"row"}
	for _, age := range []string{"fresh", "used"} {
		for _, size := range commandSizes {
			titles = append(titles, fmt.Sprint(age, " ", size))
		}
	}
	table := [][]string{append(titles, "growth", "times", "sent for each job by", "commands")}
	for _, c := range all {
		line := []string{c.row.key}
		for _, cell := range c.cells {
			line = append(line, number(cell.ratio()))
		}
		growth := number(c.growth())
		if c.growth() > mostGrowth {
			growth = "! " + growth
		}
		table = append(table, append(line, growth, c.worst().String(), cmp.Or(c.row.perJob, "none"), "`"+strings.Join(c.row.lines, "; ")+"`"))
	}
	fmt.Fprintf(w, commandsText, where, number(float64(passed)), mostGrowth, markdown(table))
}
