package main

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"time"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/columns"
	"millrace/cmd/millrace/internal/rows"
	"millrace/internal/base/tick"
)

func streamCommand() *cobra.Command {
	var o operator
	var q admin.Query
	return group("stream", "List, create, read, write and delete streams", streamCreateCommand(), streamConvertCommand(), streamScaleCommand(), streamTailCommand(), streamAddCommand(), streamExportCommand(),
		listFlags(o.verb("list [PATTERN]", "Show streams with their sizes, rates and lags", func(in *invocation) error {
			return printListing(&o, in, q, in.Streams, columns.StreamsFor)
		}), &q, "entries, bytes, rate, groups, lag, pending or age"),
		o.watchFlag(o.verb("info STREAM", "Show the counts, the policy and the partitions of a stream", func(in *invocation) error {
			s, err := in.Stream(in.args[0])
			if err != nil {
				return err
			}
			err = o.printFacts(in.out, s, append(s.Partitioning.Facts(), s.RetentionFacts()...), "entries", s.Entries, "ever added", s.Added, "first ID", s.FirstID, "last ID", s.LastID, "groups", s.Groups)
			return cmp.Or(err, o.printPartitions(in, s.Partitioning))
		})),
		o.verb("get STREAM ID", "Show one entry", func(in *invocation) error {
			found, err := in.Range(in.args[0], in.args[1], in.args[1], 1)
			if len(found) == 0 {
				return cmp.Or(err, fmt.Errorf("there is no entry %s", in.args[1]))
			}
			return o.printEntry(in.out, &found[0], defaultFormat)
		}),
		streamTrimCommand(),
		o.change("remove STREAM ID...", "Delete some entries", true, func(in *invocation) (admin.Plan, error) {
			if n, err := in.Do("EXISTS", in.args[0]); err == nil && n.Int == 0 { // XDEL would only answer 0
				in.cmd.PrintErrln("warning:", noStream(in))
			}
			return admin.Plan{Words: append([]string{"XDEL"}, in.args...), Effect: fmt.Sprintf("Deletes up to %s.", admin.Counted(int64(len(in.args)-1), "entry"))}, nil
		}),
		o.change("delete STREAM", "Delete a stream with its groups", true, func(in *invocation) (admin.Plan, error) { return in.PlanDelete(in.args[0]) }))
}

func streamTrimCommand() *cobra.Command {
	var o operator
	return o.endless(o.dryRunFlag(o.lasting("trim STREAM NUMBER", "Keep the newest entries of a stream, or of each of its partitions, and delete the others", func(in *invocation) error {
		p, err := in.PlanTrim(in.args[0], in.args[1])
		if err != nil {
			return err
		}
		return o.carryOut(in, p, true, func() (string, error) {
			reply, err := in.ChangeAgain(p.Words...)
			return admin.Plain(reply), err
		})
	})))
}

const defaultFormat = `%i %f\n`

var formatVerb = regexp.MustCompile(`%[itf%]|%\{[^}]*\}|\\[nt]`)

// printEntry writes an entry. The value of %{name} is written as it is, unless it could steer a terminal.
func (o *operator) printEntry(w io.Writer, e *admin.Entry, format string) error {
	if o.output == "yaml" {
		fmt.Fprintln(w, "---")
	}
	return o.print(w, e, func(w io.Writer) error {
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
			if isScreen(w) {
				return value.String()
			}
			return string(value)
		}))
		return err
	})
}

func streamTailCommand() *cobra.Command {
	var o operator
	var from, format string
	count := 0
	cmd := o.endless(o.lasting("tail STREAM", "Show the last ten entries and then each new one, until Ctrl-C; no group notices", func(in *invocation) error {
		after, err := tailStart(in, from)
		if err != nil {
			return err
		}
		warnIfMissing(in, in.args[0])
		shown := 0
		for err == nil {
			var entries []admin.Entry
			entries, err = in.Await(in.args[0], after, 5*time.Second)
			if admin.Refused(err, "CLUSTERDOWN", "TRYAGAIN") && in.ctx.Err() == nil {
				in.cmd.PrintErrln("waiting:", err)
				tick.Sleep(in.ctx, time.Second)
				err = nil
			}
			for _, e := range entries {
				after, shown = e.ID, shown+1
				if err := o.printEntry(in.out, &e, format); err != nil || shown == count {
					return err
				}
			}
		}
		if in.cmd.Context().Err() != nil {
			return nil
		}
		if admin.Passing(err) {
			in.cmd.PrintErrf("%s shown; go on with --from %s\n", admin.Counted(int64(shown), "entry"), after)
		}
		return err
	}))
	cmd.Flags().StringVar(&from, "from", "", "begin after this `place`: start, end, an ID, a time, or an age such as 15m")
	cmd.Flags().StringVarP(&format, "format", "f", defaultFormat, "`text` for each entry: %i is its ID, %t its time, %f all fields, %{name} one value")
	cmd.Flags().IntVar(&count, "count", 0, "end after this `number` of entries")
	return cmd
}

// warnIfMissing says so if a stream does not exist, because its name may be mistyped. A user who may not ask gets no warning.
func warnIfMissing(in *invocation, name string) {
	if n, err := in.Do("EXISTS", name); err != nil || n.Int > 0 {
		return
	}
	hint := ""
	if near := similarStream(in, name); near != "" {
		hint = fmt.Sprintf("; did you mean %v?", admin.Text(near))
	}
	in.cmd.PrintErrf("waiting: there is no stream %v yet%s\n", admin.Text(name), hint)
}

// similarStream returns the stream whose name the user probably meant, or "" if none is near.
func similarStream(in *invocation, name string) string {
	l, _ := in.Streams(admin.Query{Count: admin.MaxCount})
	if l.Total > len(l.Rows) { // among many streams, look at those that begin alike too
		alike, _ := in.Streams(admin.Query{Match: admin.Literal(name[:len(name)/2]) + "*", Count: admin.MaxCount})
		l.Rows = append(l.Rows, alike.Rows...)
	}
	var names []string
	for _, s := range l.Rows {
		names = append(names, string(s.Name))
	}
	return nearestName(name, names)
}

// tailStart returns the ID after which a tail begins.
func tailStart(in *invocation, from string) (string, error) {
	back, relative := map[string]int{"": 10, "end": 0}[from]
	if !relative {
		return placeFlag(in, from)
	}
	newest, err := in.Newest(in.args[0], "+", back+1)
	if admin.Unreadable(err) { // new entries need no bucket
		if back > 0 {
			in.cmd.PrintErrln("warning: only new entries are shown:", err)
		}
		s, err := in.Stream(in.args[0])
		return s.LastID, err
	}
	if len(newest) <= back {
		return "0-0", err
	}
	return newest[back].ID, err
}

// placeFlag returns the ID that --from names in the stream of a verb.
func placeFlag(in *invocation, from string) (string, error) {
	now := time.Now()
	if _, err := admin.Place(from, now); err != nil {
		return "", usageError("--from: %v", err)
	}
	return in.PlaceIn(in.args[0], from, now)
}

func streamExportCommand() *cobra.Command {
	var o operator
	from := ""
	cmd := o.endless(o.lasting("export STREAM", "Write the entries that a stream has now as JSON lines, which add reads", func(in *invocation) error {
		s, err := in.Stream(in.args[0])
		after, bad := placeFlag(in, from)
		if err = cmp.Or(bad, err); err != nil {
			return err
		}
		out, p, done := bufio.NewWriter(in.out), newProgress(), uint64(0)
		defer p.end()
		err = rows.WriteExport(out, func(yield func(admin.Entry, error) bool) {
			for e, err := range in.Walk(in.args[0], "("+after, s.LastID, admin.Page, false) {
				if !yield(e, err) {
					return
				}
				if done++; done%5000 == 0 && p.tty && !isScreen(in.out) {
					p.line("%s %d entries", bar(done, max(uint64(s.Entries), done)), done)
				}
			}
		})
		return errors.Join(err, out.Flush())
	}))
	cmd.Flags().StringVar(&from, "from", "start", "begin after this `place`: start, an ID, a time, or an age such as 15m")
	return cmd
}
