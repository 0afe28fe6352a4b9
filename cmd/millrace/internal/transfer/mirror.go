package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/columns"
	"millrace/internal/base/address"
	"millrace/node/mirror"
	"millrace/stream/protocol"
	"millrace/transfer/migrate"
)

// groupsGoBack is the effect of each change of sides on the groups.
const groupsGoBack = "A group without retries gets all entries from its oldest pending one on."

// MirrorCommand returns millrace mirror.
func MirrorCommand() *cobra.Command {
	var o cli.Operator
	state := func(verb, short, effect string, final bool) *cobra.Command {
		return o.Change(verb+" NAME", short, final, func(in *cli.Invocation) (admin.Plan, error) {
			return admin.Plan{Words: []string{"MILLRACE", "MIRROR", strings.ToUpper(verb), in.Args[0]}, Effect: effect}, nil
		})
	}
	const ends = "Clients may write to its streams. Entries that it has not copied yet stay behind, and it cannot be resumed. " +
		"Only streams are copied, without their local limits. Their options, deadlines and delayed entries take effect now, unless mirror list says that they are not copied. " +
		groupsGoBack
	return cli.Noun("mirror", "Keep copies of the streams of another cluster, and take over from it",
		mirrorCreateCommand(),
		o.Verb("list", "Show the mirrors with their lags", func(in *cli.Invocation) error { return printMirrors(&o, in) }),
		state("pause", "Stop copying for a while", "Copies nothing. Clients still cannot write to its streams.", false),
		state("resume", "Go on copying", "Copies all that is missing, and deletes all that the source has deleted.", false),
		mirrorVerifyCommand(),
		mirrorPromoteCommand(&o, ends),
		mirrorFailBackCommand(),
		state("drop", "Forget a mirror, and keep its streams", ends, true))
}

// mirrorPromoteCommand returns millrace mirror promote. ends is its effect on a mirror that follows.
func mirrorPromoteCommand(o *cli.Operator, ends string) *cobra.Command {
	return o.Change("promote NAME", "Take over from a source that is lost", true, func(in *cli.Invocation) (admin.Plan, error) {
		plan := admin.Plan{Words: []string{"MILLRACE", "MIRROR", "PROMOTE", in.Args[0]}, Effect: ends}
		if isDraining(in.Ctx, o, in.Args[0]) {
			plan.Effect = "Gives up the failback: the groups here give out jobs again. The other cluster stays a mirror of this one."
		}
		return plan, nil
	})
}

// isDraining reports whether a mirror is known to drain. It asks briefly and on a connection of its own, because a shard without a
// leader must not hold up a promotion.
func isDraining(ctx context.Context, o *cli.Operator, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	var m admin.Mirror
	err := o.With(ctx, func(c *admin.Conn) (err error) {
		m, err = c.Mirror(name)
		return err
	})
	return err == nil && m.State == protocol.MirrorDraining
}

func printMirrors(o *cli.Operator, in *cli.Invocation) error {
	all, err := in.Mirrors()
	if err != nil {
		return err
	}
	return cli.PrintRows(o, in.Out, all, columns.Of[admin.Mirror]{Head: "NAME,STREAMS,STATE,#LAG,#ENTRIES,FROM,PROBLEM", Row: func(m admin.Mirror) []any {
		lag := "-"
		if m.LagMS >= 0 {
			lag = admin.Age(m.LagMS)
		}
		names := strings.Join(mirrorPrefixes(m), "*,") + "*"
		return []any{admin.Text(m.Name), admin.Text(names), m.State, lag, int64(m.LagEntries), admin.Text(m.From), cli.UnlessEmpty(admin.Text(cmp.Or(m.Problem, omission(m), partiality(m))))}
	}})
}

func mirrorPrefixes(m admin.Mirror) []string {
	return protocol.Mirror{Prefix: m.Prefix, Tagged: m.Tagged}.Prefixes()
}

// omission returns a sentence about a stream that the mirror leaves out, or "".
func omission(m admin.Mirror) string {
	if m.Omitted == "" {
		return ""
	}
	return fmt.Sprintf("no mirror copies %s, which belongs to these streams", m.Omitted)
}

// partiality returns a sentence about the state that the mirror leaves out, or "".
func partiality(m admin.Mirror) string {
	if !m.Partial {
		return ""
	}
	return "options, deadlines, delayed entries, idempotent IDs and retries are not copied until both clusters have feature level 7"
}

// failBackLosses returns sentences about the state that a failback does not keep as it is, or "".
func failBackLosses(s mirror.Stakes) string {
	var text string
	if s.Groups > 0 {
		text += fmt.Sprintf(" Groups that only this cluster has are deleted with their pending entries (%d): %s.", s.Groups, strings.Join(s.GroupNames, ", "))
	}
	switch {
	case s.Partial:
		text += fmt.Sprintf(" One cluster is below feature level 7, so the streams lose their times to live, and %d delayed or repeating entries "+
			"stay in the other cluster until its next promotion.", s.DelayedThere)
	case s.DelayedHere > 0:
		text += fmt.Sprintf(" Of the %d delayed or repeating entries here, those that the other cluster lacks move to %s*:delayed:*.", s.DelayedHere, protocol.Unmirrored)
	}
	return strings.TrimSpace(text)
}

func mirrorCreateCommand() *cobra.Command {
	var o cli.Operator
	var from, prefix string
	var exact bool
	cmd := o.Change("create NAME", "Begin to copy streams, or give a mirror other addresses", true, func(in *cli.Invocation) (admin.Plan, error) {
		if from == "" || strings.HasSuffix(prefix, "*") {
			return admin.Plan{}, cli.UsageError("--from is required, and --prefix is no pattern")
		}
		plan := admin.Plan{Words: []string{"MILLRACE", "MIRROR", "CREATE", in.Args[0], from, prefix}, Effect: mirrorEffect(prefix)}
		if tag := protocol.TagPrefix(prefix); exact {
			plan.Words = append(plan.Words, "EXACT")
		} else if tag != "" {
			plan.Effect += fmt.Sprintf(" From feature level 3 on, a new mirror has %v too.", admin.Text(tag+"*"))
		}
		return plan, nil
	})
	cmd.Flags().StringVar(&from, "from", "", "`addresses` at which the nodes reach the source, with commas: HOST[:PORT] or redis[s]://[USER@]HOST[:PORT]")
	cmd.Flags().StringVar(&prefix, "prefix", "", "`text` with which the names of the streams begin, or their {tag} if that comes first")
	cmd.Flags().BoolVar(&exact, "exact", false, "leave out names that have the prefix in a {tag}, such as {q:jobs}:dead with the prefix q:")
	return cmd
}

func mirrorEffect(prefix string) string {
	return fmt.Sprintf("Clients cannot write to %v here. Entries there that the source lacks move to %s*, and groups that it lacks are deleted.", admin.Text(prefix+"*"), protocol.Unmirrored)
}

// withOther calls use with a connection to another cluster, as the same user and with the same certificates. It reconnects.
func withOther(o *cli.Operator, in *cli.Invocation, addresses string, use func(*admin.Conn) error) error {
	other := *o
	var hosts []string
	for s := range strings.SplitSeq(addresses, ",") {
		server, err := address.Parse(s)
		if err != nil {
			return cli.UsageError("the other cluster: %v", err)
		}
		if len(hosts) == 0 {
			other.Secure.On = server.TLS
		}
		hosts = append(hosts, server.HostPort)
	}
	other.Addr, other.AddrName = strings.Join(hosts, ","), "the addresses of the other cluster"
	return other.With(in.Ctx, func(c *admin.Conn) error {
		other.Reconnect(in.Ctx, in.Ctx, in.Cmd, c)
		return use(c)
	})
}

func mirrorVerifyCommand() *cobra.Command {
	var o cli.Operator
	return o.Endless(o.Lasting("verify NAME", "Compare all entries, options, delayed entries and retries with those of the source; exit code 12 if a copy differs, or 10 if it stays behind", func(in *cli.Invocation) error {
		var self string
		m, err := in.Mirror(in.Args[0])
		if err = cmp.Or(err, in.Operate(&self, "FEED", "ID")); err != nil || m.State == "" {
			return cmp.Or(err, fmt.Errorf("there is no such mirror: %v", admin.Text(in.Args[0])))
		}
		var t migrate.Tally
		err = withOther(&o, in, m.From, func(source *admin.Conn) error {
			for _, prefix := range mirrorPrefixes(m) {
				if err := mirror.Verify(in.Ctx, mirror.Over(in.Conn, self), mirror.Over(source, m.Cluster), prefix, t.Add); err != nil {
					return err
				}
			}
			return nil
		})
		if m.Omitted != "" {
			t.Add("not mirrored", m.Omitted)
		}
		found := func(verdict string) bool {
			return slices.ContainsFunc(t.Counts(), func(c migrate.Count) bool { return c.Kind == verdict })
		}
		switch {
		case found(mirror.Different):
			err = cmp.Or(err, migrate.ErrDiffers)
		case found(mirror.Behind) && m.State != protocol.MirrorFollowing:
			err = cmp.Or(err, cli.Incomplete("the copy is behind its source and does not catch up, because the mirror is "+m.State))
		}
		return cmp.Or(printCounts(&o, in.Out, t.Counts()), err)
	}))
}

func mirrorFailBackCommand() *cobra.Command {
	var o cli.Operator
	from := ""
	var grace time.Duration
	cmd := o.Endless(o.Lasting("failback NAME", "Move the writes back to this cluster from the one that was promoted; may be repeated", func(in *cli.Invocation) error {
		if from == "" {
			return cli.UsageError("--from is required")
		}
		if _, err := address.ParseNodes(from); err != nil {
			return cli.UsageError("--from: %v", err)
		}
		return withOther(&o, in, from, func(other *admin.Conn) error {
			f := mirror.FailBack{Name: in.Args[0], Here: in.Conn, There: other, From: from, Grace: grace, Progress: cli.Occasionally()}
			f.Unfinished = func(busy mirror.Groups) {
				cli.NewProgress().End()
				in.Cmd.PrintErrf("After %v, workers still held jobs, which run again or become dead letters. Their groups (%d): %s.\n",
					grace, busy.Count, strings.Join(busy.Names, ", "))
			}
			f.Confirm = func(s mirror.Stakes) error {
				if text := failBackLosses(s); text != "" { // also with --yes
					in.Cmd.PrintErrln(text)
				}
				workers := fmt.Sprintf("Workers get %v to finish their jobs; later ones run again or become dead letters. ", grace)
				if s.Partial {
					workers = "Stop the workers first, or their jobs may run again. "
				}
				return o.Confirm(in.Cmd, mirrorEffect(s.Prefix)+" When all is copied, only this cluster takes writes. "+workers+groupsGoBack)
			}
			err := f.Run(in.Ctx)
			cli.NewProgress().End()
			if advice := f.Advice(); err != nil && advice != "" {
				in.Cmd.PrintErrln("The failback is not finished.", advice)
			}
			if errors.Is(err, context.Canceled) {
				return cli.ErrInterrupted
			}
			if err != nil {
				return err
			}
			in.Cmd.PrintErrf("Point your clients to %s. The other cluster is its mirror again. millrace stream list '%s*' shows entries that were set aside. %s\n", o.Addr, protocol.Unmirrored, groupsGoBack)
			return nil
		})
	}))
	cmd.Flags().StringVar(&from, "from", "", "`addresses` of the promoted cluster, as for create")
	cmd.Flags().DurationVar(&grace, "grace", 30*time.Second, "longest `time` for which the workers of that cluster may finish their jobs")
	return cmd
}
