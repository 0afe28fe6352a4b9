package data

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/columns"
	"millrace/cmd/millrace/internal/rows"
	"millrace/internal/base/tick"
)

// StreamCommand returns millrace stream.
func StreamCommand() *cobra.Command {
	var o cli.Operator
	var q admin.Query
	return cli.Noun("stream", "List, create, read, write and delete streams", streamCreateCommand(), streamConvertCommand(), streamScaleCommand(), streamTailCommand(), streamAddCommand(), streamExportCommand(),
		cli.ListFlags(o.Verb("list [PATTERN]", "Show streams with their sizes, rates and lags", func(in *cli.Invocation) error {
			return cli.PrintListing(&o, in, q, in.Streams, columns.StreamsFor)
		}), &q, "entries, bytes, rate, groups, lag, pending or age"),
		o.WatchFlag(o.Verb("info STREAM", "Show the counts, the policy and the partitions of a stream", func(in *cli.Invocation) error {
			s, err := in.Stream(in.Args[0])
			if err != nil {
				return err
			}
			err = o.PrintFacts(in.Out, s, append(s.Partitioning.Facts(), s.RetentionFacts()...), "entries", s.Entries, "ever added", s.Added, "first ID", s.FirstID, "last ID", s.LastID, "groups", s.Groups)
			return cmp.Or(err, printPartitions(&o, in, s.Partitioning))
		})),
		o.Verb("get STREAM ID", "Show one entry", func(in *cli.Invocation) error {
			found, err := in.Range(in.Args[0], in.Args[1], in.Args[1], 1)
			if len(found) == 0 {
				return cmp.Or(err, fmt.Errorf("there is no entry %s", in.Args[1]))
			}
			return printEntry(&o, in.Out, &found[0], defaultFormat)
		}),
		streamTrimCommand(),
		o.Change("remove STREAM ID...", "Delete some entries", true, func(in *cli.Invocation) (admin.Plan, error) {
			if n, err := in.Do("EXISTS", in.Args[0]); err == nil && n.Int == 0 { // XDEL would only answer 0
				in.Cmd.PrintErrln("warning:", cli.NoStream(in))
			}
			return admin.Plan{Words: append([]string{"XDEL"}, in.Args...), Effect: fmt.Sprintf("Deletes up to %s.", admin.Counted(int64(len(in.Args)-1), "entry"))}, nil
		}),
		o.Change("delete STREAM", "Delete a stream with its groups", true, func(in *cli.Invocation) (admin.Plan, error) { return in.PlanDelete(in.Args[0]) }))
}

func streamTrimCommand() *cobra.Command {
	var o cli.Operator
	return o.Endless(o.DryRunFlag(o.Lasting("trim STREAM NUMBER", "Keep the newest entries of a stream, or of each of its partitions, and delete the others", func(in *cli.Invocation) error {
		p, err := in.PlanTrim(in.Args[0], in.Args[1])
		if err != nil {
			return err
		}
		return o.CarryOut(in, p, true, func() (string, error) {
			var deleted deletions
			err := deleted.add(in.Conn, func() (int64, error) {
				reply, err := in.Change(p.Words...)
				return reply.Int, err
			})
			return deleted.String(), err
		})
	})))
}

const defaultFormat = `%i %f\n`

var formatVerb = regexp.MustCompile(`%[itf%]|%\{[^}]*\}|\\[nt]`)

// showsEntry reports whether a format prints any part of an entry.
func showsEntry(format string) bool {
	return slices.ContainsFunc(formatVerb.FindAllString(format, -1), func(verb string) bool { return verb[0] == '%' && verb != "%%" })
}

// printEntry writes an entry. The value of %{name} is written as it is, unless it could steer a terminal.
func printEntry(o *cli.Operator, w io.Writer, e *admin.Entry, format string) error {
	if o.Output == "yaml" {
		fmt.Fprintln(w, "---")
	}
	return o.Print(w, e, func(w io.Writer) error {
		_, err := io.WriteString(w, formatVerb.ReplaceAllStringFunc(format, func(verb string) string {
			switch verb {
			case "%i":
				return e.ID
			case "%t":
				return e.Time()
			case "%f":
				return e.Summary()
			case "%%":
				return "%"
			case `\n`, `\t`:
				return admin.ParseText(`"` + verb + `"`)
			}
			value := e.Get(verb[2 : len(verb)-1])
			if cli.IsScreen(w) {
				return value.String()
			}
			return string(value)
		}))
		return err
	})
}

func streamTailCommand() *cobra.Command {
	var o cli.Operator
	var from, format string
	var filters []string
	count := 0
	cmd := o.Endless(o.Lasting("tail STREAM", "Show the last ten entries and then each new one, until Ctrl-C; no group notices", func(in *cli.Invocation) error {
		if !showsEntry(format) { // probably -f was taken for --filter
			return cli.UsageError("-f is --format, which needs %%i, %%t, %%f or %%{name}; to choose entries, use --filter")
		}
		filter, err := checkedFilter(in, filters)
		if err != nil {
			return err
		}
		batch, err := tailStart(in, from, filter)
		if err != nil && in.Cmd.Context().Err() == nil {
			return err
		}
		warnIfMissing(in, in.Args[0])
		if filter != "" && len(batch.Entries) == 0 {
			warnIfFailing(in, filter, "-", "+")
		}
		shown, after := 0, ""
		for err == nil {
			for _, e := range batch.Entries {
				shown++
				if err := printEntry(&o, in.Out, &e, format); err != nil || shown == count {
					return err
				}
			}
			after = cmp.Or(batch.Reached, after)
			batch, err = in.Await(in.Args[0], after, filter, 5*time.Second)
			if admin.Refused(err, "CLUSTERDOWN", "TRYAGAIN") && in.Ctx.Err() == nil {
				in.Cmd.PrintErrln("waiting:", err)
				tick.Sleep(in.Ctx, time.Second)
				err = nil
			}
		}
		if in.Cmd.Context().Err() != nil {
			return nil
		}
		if admin.Passing(err) {
			in.Cmd.PrintErrf("%s shown; go on with --from %s\n", admin.Counted(int64(shown), "entry"), after)
		}
		return err
	}))
	cmd.Flags().StringVar(&from, "from", "", "begin after this `place`: start, end, an ID, a time, or an age such as 15m")
	cmd.Flags().StringVarP(&format, "format", "f", defaultFormat, "`text` for each entry: %i is its ID, %t its time, %f all fields, %{name} one value")
	cmd.Flags().IntVar(&count, "count", 0, "end after this `number` of entries")
	filterFlag(cmd, &filters)
	return cmd
}

// warnIfMissing says so if a stream does not exist, because its name may be mistyped. A user who may not ask gets no warning.
func warnIfMissing(in *cli.Invocation, name string) {
	if n, err := in.Do("EXISTS", name); err != nil || n.Int > 0 {
		return
	}
	hint := ""
	if near := cli.SimilarStream(in, name); near != "" {
		hint = fmt.Sprintf("; did you mean %v?", admin.Text(near))
	}
	in.Cmd.PrintErrf("waiting: there is no stream %v yet%s\n", admin.Text(name), hint)
}

// tailEntries older entries begin a tail without --from.
const tailEntries = 10

// tailStart returns the entries with which a tail begins, and the ID after which it reads on.
func tailStart(in *cli.Invocation, from, filter string) (b admin.Batch, err error) {
	if from != "" || filter == "" {
		b.Reached, err = tailPlace(in, from)
		return b, err
	}
	if b.Reached, err = tailPlace(in, "end"); err == nil {
		b.Entries, err = lastMatches(in, b.Reached, filter, tailEntries)
	}
	return b, err
}

// tailPlace returns the ID that the --from of a tail names.
func tailPlace(in *cli.Invocation, from string) (string, error) {
	back, relative := map[string]int{"": tailEntries, "end": 0}[from]
	if !relative {
		return placeFlag(in, from)
	}
	newest, err := in.Newest(in.Args[0], "+", back+1)
	if admin.Unreadable(err) { // new entries need no bucket
		if back > 0 {
			in.Cmd.PrintErrln("warning: only new entries are shown:", err)
		}
		s, err := in.Stream(in.Args[0])
		return s.LastID, err
	}
	if len(newest) <= back {
		return "0-0", err
	}
	return newest[back].ID, err
}

// placeFlag returns the ID that --from names in the stream of a verb.
func placeFlag(in *cli.Invocation, from string) (string, error) {
	now := time.Now()
	if _, err := admin.Place(from, now); err != nil {
		return "", cli.UsageError("--from: %v", err)
	}
	return in.PlaceIn(in.Args[0], from, now)
}

func streamExportCommand() *cobra.Command {
	var o cli.Operator
	var from string
	var filters []string
	cmd := o.Endless(o.Lasting("export STREAM", "Write the entries that a stream has now as JSON lines, which add reads", func(in *cli.Invocation) error {
		filter, err := checkedFilter(in, filters)
		if err != nil {
			return err
		}
		s, err := in.Stream(in.Args[0])
		after, bad := placeFlag(in, from)
		if err = cmp.Or(bad, err); err != nil {
			return err
		}
		out, p, done := bufio.NewWriterSize(in.Out, 64<<10), cli.NewProgress(), uint64(0)
		defer p.End()
		showsProgress := p.TTY && !cli.IsScreen(in.Out)
		entries := in.Replay(in.Args[0], "("+after, s.LastID)
		if filter != "" {
			entries = in.ReplayMatches(in.Args[0], after, s.LastID, filter, func(reached string) {
				if showsProgress {
					p.Line("%s %d entries", cli.Bar(uint64(admin.PercentAt(s.FirstID, reached, s.LastID)), 100), done)
				}
			})
		}
		err = rows.WriteExport(out, func(yield func(admin.Entry, error) bool) {
			for e, err := range entries {
				if !yield(e, err) {
					return
				}
				if done++; done%5000 == 0 && showsProgress && filter == "" {
					p.Line("%s %d entries", cli.Bar(done, max(uint64(s.Entries), done)), done)
				}
			}
		})
		if filter != "" && done == 0 && err == nil {
			p.End()
			warnIfFailing(in, filter, "("+after, s.LastID)
		}
		return errors.Join(err, out.Flush())
	}))
	cmd.Flags().StringVar(&from, "from", "start", "begin after this `place`: start, an ID, a time, or an age such as 15m")
	filterFlag(cmd, &filters)
	return cmd
}
