package data

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/rows"
	"millrace/internal/base/textfile"
)

const streamAddHelp = `Add an entry, or one for each row of a file or of standard input, and print the IDs.

The rows are JSON lines, a JSON array, or CSV or TSV with a header. Values stay text, and fields keep their order.
A file is checked to its end before the first entry is added. From a pipe, each row is added as it arrives.
If a node stops, the load goes on through the next address in --addr, and adds each row once.`

const streamAddExamples = `  millrace stream add orders item=tea count=2
  millrace stream add orders '{"item": "tea", "count": 2}'
  millrace stream add orders orders.csv --dry-run
  gunzip < orders.jsonl.gz | millrace stream add orders`

// streamAdd is a run of "stream add".
type streamAdd struct {
	cli.Operator
	file string
	read rows.Options
	skip int64 // rows at the start

	cmd  *cobra.Command
	key  string
	out  *bufio.Writer
	show func(format string, args ...any) // a line of progress
}

func streamAddCommand() *cobra.Command {
	var a streamAdd
	cmd := a.Endless(a.Command("add STREAM [NAME=VALUE...|JSON|FILE]", "Add an entry, or one for each row of JSON, CSV or TSV in a file or on standard input", cli.ArgsOfUse, a.run))
	cmd.Long, cmd.Example = streamAddHelp, streamAddExamples
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, begun string) ([]string, cobra.ShellCompDirective) {
		if len(args) == 1 {
			return nil, cobra.ShellCompDirectiveDefault // files
		}
		return a.Complete(cmd, args, begun)
	}
	fs := cmd.Flags()
	fs.StringVar(&a.file, "file", "", "`file` to read, also one with = in its name; - is standard input")
	fs.StringVar(&a.read.Format, "format", "", "`format` of the input, where its text does not tell: json, jsonl, csv or tsv")
	fs.StringVar(&a.read.Encoding, "encoding", "", "`name` of the encoding of a file that is not UTF-8 and has no byte order mark, such as windows-1252 or utf-16le")
	fs.StringVar(&a.read.Separator, "separator", "", "`character` between the cells of a table, or comma, semicolon, tab, pipe or space")
	fs.IntVar(&a.read.HeaderLine, "header-line", 0, "`number` of the line with the names of the columns")
	fs.StringSliceVar(&a.read.Columns, "columns", nil, "`names` for the columns of a table without a header; with --header-line, they replace the header")
	fs.Int64Var(&a.skip, "skip", 0, "`number` of entries to leave out at the start, to go on with a load that has stopped")
	fs.BoolVar(&a.read.KeepIDs, "keep-ids", false, "give the lines of an export their old IDs")
	fs.BoolVar(&a.DryRun, "dry-run", false, "print the entries, and add nothing; needs no cluster")
	return cmd
}

// jsonArgument matches the start of an object or of an array of objects, but not a field such as {a}=1.
var jsonArgument = regexp.MustCompile(`^\s*(\[\s*)?\{(\s*"|[^=]*$)`)

func (a *streamAdd) run(ctx context.Context, cmd *cobra.Command, args []string) error {
	a.cmd, a.key, a.out, a.show = cmd, admin.ParseText(args[0]), bufio.NewWriter(cmd.OutOrStdout()), cli.Occasionally()
	if len(args) > 1 && strings.Contains(args[0], "=") && args[0] == a.key {
		a.note(fmt.Sprintf("warning: %.200q looks like a field, but the first argument is the name of the stream", a.key))
	}
	switch err := a.read.Check(); {
	case err != nil:
		return cli.UsageError("%v", err)
	case a.skip < 0:
		return cli.UsageError("--skip: %d is not a number of entries", a.skip)
	case a.file != "" && len(args) > 1:
		return cli.UsageError("give either --file or fields")
	case len(args) == 1:
		return a.addFile(ctx, a.file)
	case len(args) == 2 && jsonArgument.MatchString(args[1]) && !exists(args[1]):
		return a.addJSON(ctx, args[1])
	case len(args) == 2 && !strings.Contains(args[1], "="):
		if args[1] != "-" && !exists(args[1]) {
			return cli.UsageError("%.200q is not NAME=VALUE, a JSON object or the name of a file", args[1])
		}
		return a.addFile(ctx, args[1])
	}
	return a.addFields(ctx, args[1:])
}

// addFields adds one entry from arguments of the form NAME=VALUE.
func (a *streamAdd) addFields(ctx context.Context, fields []string) error {
	words, err := admin.Add(a.key, "*", fields)
	if err != nil {
		return cli.UsageError("%v", err)
	}
	for _, name := range []string{"format", "encoding", "separator", "header-line", "columns", "skip"} {
		if a.cmd.Flags().Changed(name) {
			return cli.UsageError("--%s is for a file, but %.200q is a field; if it is the name of a file, put --file before it", name, fields[0])
		}
	}
	if len(fields) == 1 && exists(fields[0]) {
		a.note("this argument is taken as a field; to load the file of that name, use --file")
	}
	if a.DryRun {
		return errors.Join(a.printRow(rows.Row{Words: words[3:]}), a.out.Flush())
	}
	return a.With(ctx, func(c *admin.Conn) error {
		id, err := c.Change(words...)
		if err != nil {
			return cli.NameWrongArgument(&cli.Invocation{Conn: c, Ctx: ctx, Cmd: a.cmd, Out: a.out, Args: []string{a.key}}, err)
		}
		rows.NewKeyFields(c, a.key, a.note).Check(rows.Row{Words: words[3:]})
		return a.printIDs([]string{admin.Plain(id)})
	})
}

// fileHint is for a user who has given a file in the place of the stream.
func (a *streamAdd) fileHint() string {
	return fmt.Sprintf("the first argument is the stream; to load the file, write millrace stream add STREAM %v", admin.Text(a.key))
}

func exists(path string) bool {
	_, err := os.Stat(textfile.Path(path))
	return err == nil
}

func (a *streamAdd) addJSON(ctx context.Context, text string) error {
	if a.read.Format == "" {
		a.read.Format = "json"
	}
	if err := a.checkRows(strings.NewReader(text)); err != nil {
		return cli.UsageError("the argument: %v", err)
	}
	return a.addRows(ctx, &source{ctx: ctx, r: strings.NewReader(text)})
}

// addFile adds the rows of a file, or of standard input for "" and "-".
func (a *streamAdd) addFile(ctx context.Context, name string) error {
	in := a.cmd.InOrStdin()
	f, _ := in.(*os.File)
	switch {
	case name != "" && name != "-":
		var err error
		if f, err = os.Open(textfile.Path(name)); err != nil {
			return cli.UsageError("%v", err)
		}
		defer f.Close()
		in, a.read.Name = f, name
	case name == "" && f != nil && cli.IsTerminal(f) && exists(a.key):
		return cli.UsageError("%s", a.fileHint())
	case name == "" && f != nil && cli.IsTerminal(f):
		return cli.UsageError("give fields as NAME=VALUE, a JSON object, or the name of a file; or send rows through a pipe")
	}
	info, err := f.Stat() // fails if f is nil
	if err != nil || !info.Mode().IsRegular() {
		a.read.Note = a.note
		return a.addRows(ctx, &source{ctx: ctx, r: in})
	}
	start, err := f.Seek(0, io.SeekCurrent)
	if err != nil {
		return err
	}
	checked := &source{ctx: ctx, r: f, size: info.Size() - start}
	checked.before = func() error { a.show("checking %s", checked.share()); return nil }
	err = a.checkRows(checked)
	cli.NewProgress().End()
	if err != nil {
		return fmt.Errorf("nothing was added: %w", err)
	}
	// Rows that were appended after the check are left out.
	return a.addRows(ctx, &source{ctx: ctx, r: io.NewSectionReader(f, start, checked.done), size: checked.done})
}

// checkRows reads all rows, prints the notes about them, and returns the first error.
func (a *streamAdd) checkRows(r io.Reader) error {
	o := a.read
	o.Note, o.Whole = a.note, true
	for _, err := range rows.Read(r, o) {
		if err != nil {
			return err
		}
	}
	return nil
}

// stopGrace is the time that a batch in flight gets after Ctrl-C, so that its entries are not left in doubt.
const stopGrace = 3 * time.Second

// addRows adds the rows of src, or prints them in a dry run.
func (a *streamAdd) addRows(ctx context.Context, src *source) error {
	defer cli.NewProgress().End()
	if a.DryRun {
		src.before = a.out.Flush
		return errors.Join(a.each(src, a.printRow), a.out.Flush())
	}
	connCtx, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancel(nil)
	hangUp := func() { cancel(ctx.Err()) }
	connected := context.AfterFunc(ctx, hangUp) // while it connects, no batch is in flight
	defer connected()
	var l *rows.Loader
	err := a.With(connCtx, func(c *admin.Conn) error {
		connected()
		if a.read.KeepIDs && c.Partitioned(a.key) {
			return cli.UsageError("nothing was added: a partitioned stream assigns all IDs itself, so leave out --keep-ids")
		}
		defer context.AfterFunc(ctx, func() { time.AfterFunc(stopGrace, hangUp) })()
		l = rows.NewLoader(c, a.key, a.printIDs, a.note)
		// Whatever was read is sent before the next read, which may wait for a long time.
		src.before = func() error {
			if !cli.IsScreen(a.cmd.OutOrStdout()) { // there, the IDs show the progress
				a.show("%s, %s added", src.share(), admin.Counted(l.Added(), "entry"))
			}
			return l.Flush(ctx)
		}
		keys := rows.NewKeyFields(c, a.key, a.note)
		defer keys.Summarize()
		a.Reconnect(ctx, connCtx, a.cmd, c)
		err := a.each(src, func(row rows.Row) error {
			keys.Check(row)
			return l.Add(ctx, row)
		})
		if unsent := l.Flush(ctx); unsent != nil { // the rows above a bad one are added
			return unsent
		}
		return err
	})
	switch {
	case l == nil:
		return err
	case err == nil:
		if a.read.Name != "" && l.Added() > 0 {
			a.note("added " + admin.Counted(l.Added(), "entry"))
		}
		return nil
	case ctx.Err() != nil && l.Unbroken() && errors.Is(err, ctx.Err()):
		err = errors.New("interrupted")
		if a.cmd.Context().Err() == nil {
			err = &cli.CodeError{Code: cli.ExitUnhealthy, Err: fmt.Errorf("not done within %v (--timeout)", a.Timeout)}
		}
	}
	if l.Unbroken() {
		if l.Added() == 0 {
			return fmt.Errorf("nothing was added: %w", err)
		}
		a.note(fmt.Sprintf("to go on behind the added entries, give the same input and --skip %d", a.skip+l.Added()))
	}
	return fmt.Errorf("after %s: %w", admin.Counted(l.Added(), "entry"), err)
}

// each calls use for the rows that are to be added. A row has an ID only if it keeps it.
func (a *streamAdd) each(src *source, use func(rows.Row) error) error {
	seen, warned := int64(0), false
	for row, err := range rows.Read(src, a.read) {
		if err != nil {
			return err
		}
		if seen++; seen <= a.skip {
			continue
		}
		if a.read.KeepIDs && row.ID == "" && !warned {
			warned = true
			a.note(fmt.Sprintf("line %d is no line of stream export, so it gets a new ID in spite of --keep-ids", row.Line))
		}
		if !a.read.KeepIDs {
			row.ID = ""
		}
		if err := use(row); err != nil {
			return err
		}
	}
	switch {
	case seen == 0 && a.read.Name == "" && exists(a.key):
		a.note("the input has no entries; " + a.fileHint())
	case seen == 0:
		a.note("the input has no entries")
	case a.skip > 0:
		a.note("skipped " + admin.Counted(min(seen, a.skip), "entry") + " (--skip)")
	}
	return nil
}

func (a *streamAdd) printRow(row rows.Row) error {
	e := admin.Entry{ID: row.NewID()}
	for f := range slices.Chunk(row.Words, 2) {
		e.Fields = append(e.Fields, [2]admin.Text{admin.Text(f[0]), admin.Text(f[1])})
	}
	return printEntry(&a.Operator, a.out, &e, defaultFormat)
}

func (a *streamAdd) printIDs(ids []string) error {
	for _, id := range ids {
		if err := printEntry(&a.Operator, a.out, &admin.Entry{ID: id, Fields: [][2]admin.Text{}}, `%i\n`); err != nil {
			return err
		}
	}
	return a.out.Flush()
}

func (a *streamAdd) note(text string) {
	cli.NewProgress().End()
	a.cmd.PrintErrln(text)
}

// source is the input of a load. It counts the bytes, and ends with ctx even while a pipe is silent.
type source struct {
	ctx        context.Context
	r          io.Reader
	before     func() error // is called before each read, and may be nil
	done, size int64        // bytes; size is 0 if it is unknown
}

func (s *source) Read(p []byte) (int, error) {
	if err := s.ctx.Err(); err != nil {
		return 0, err
	}
	if s.before != nil {
		if err := s.before(); err != nil {
			return 0, err
		}
	}
	var n int
	failed := make(chan error, 1)
	go func() { // after Ctrl-C, it ends with the process, and nobody looks at p again
		var err error
		n, err = s.r.Read(p)
		failed <- err
	}()
	select {
	case err := <-failed:
		s.done += int64(n)
		return n, err
	case <-s.ctx.Done():
		return 0, s.ctx.Err()
	}
}

// share says how much was read.
func (s *source) share() string {
	if s.size == 0 {
		return admin.Size(uint64(s.done)) + " read"
	}
	return cli.Bar(uint64(s.done), uint64(max(s.size, s.done)))
}
