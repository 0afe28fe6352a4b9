package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/columns"
	"millrace/internal/format/database"
)

// clusterIDForm matches the prefixes in a bucket under which clusters keep segments.
var clusterIDForm = regexp.MustCompile(`^[0-9a-f]{40}$`)

// TierCommand returns millrace tier.
func TierCommand() *cobra.Command {
	var o cli.Operator
	return cli.Noun("tier", "Show and check the bucket of tiered storage",
		o.WatchFlag(o.Verb("status", "Show cold data, garbage, holds and each node's use of the bucket; exit code 10 if there is a problem",
			func(in *cli.Invocation) error { return printTier(&o, in) })),
		tierVerifyCommand(),
		tierDropCommand(),
		o.Change("release HOLD", "Drop the hold of a backup repository or a restore that is no longer needed", true, func(in *cli.Invocation) (admin.Plan, error) {
			return in.PlanRelease(in.Args[0])
		}),
		o.Change("claim", "Let this cluster delete objects in the bucket, and no other copy of it", true, func(*cli.Invocation) (admin.Plan, error) {
			return admin.PlanClaim(), nil
		}),
		tierAdoptCommand())
}

func tierAdoptCommand() *cobra.Command {
	var o cli.Operator
	force := false
	cmd := o.Change("adopt CLUSTER", "Declare the cluster dead from which this one was restored, so that its objects can be deleted", true, func(in *cli.Invocation) (admin.Plan, error) {
		plan := admin.PlanAdopt(in.Args[0])
		if force {
			plan.Words = append(plan.Words, "FORCE")
		}
		return plan, nil
	})
	cmd.Flags().BoolVar(&force, "force", false, "adopt it although its claim is fresh")
	return cmd
}

var (
	tierNodeColumns = columns.Of[admin.TierNode]{Head: "NODE,STATE,#WAITING,#UPLOADS,#UPLOADED,#FAILED,#DELETED,#FETCHED,#CACHE,LAST ERROR", Row: func(n admin.TierNode) []any {
		return []any{
			fmt.Sprintf("%.8s", n.Node), n.State(), n.Waiting, n.Uploads, admin.Size(uint64(n.UploadedBytes)), n.UploadFailures, n.Deleted,
			admin.Size(uint64(n.FetchedBytes)), admin.Size(uint64(n.CacheBytes)), cli.UnlessEmpty(n.LastError),
		}
	}}
	holdColumns = columns.Of[admin.Hold]{Head: "HOLD,PERIOD,NOTE", Row: func(h admin.Hold) []any {
		return []any{h.Name, h.Period(), cli.UnlessEmpty(h.Note)}
	}}
	lostColumns = columns.Of[admin.LostSegment]{Head: "LOST OBJECT,#SHARD,FIRST ID,LAST ID,STREAM,PARTITION,CAUSE", Row: func(l admin.LostSegment) []any {
		var partition admin.Text
		if l.Partition != nil {
			partition = l.Key
		}
		return []any{l.Object, l.Shard, l.FirstID, l.LastID, cli.UnlessEmpty(l.Stream), cli.UnlessEmpty(partition), l.Cause}
	}}
	unknownColumns = columns.Of[admin.Text]{Head: "UNKNOWN OBJECT", Row: func(name admin.Text) []any { return []any{name} }}
)

func printTier(o *cli.Operator, in *cli.Invocation) error {
	t, err := in.Tier()
	if err != nil {
		return err
	}
	err = errors.Join(o.PrintFacts(in.Out, t, t.Facts()), printBelow(o, in.Out, t.Nodes, tierNodeColumns), printBelow(o, in.Out, t.Holds, holdColumns))
	faults := t.Gaps
	for _, p := range t.Problems() {
		faults = append(faults, p.Code+": "+p.Text)
	}
	return cmp.Or(err, cli.Incomplete(strings.Join(faults, "\n")))
}

// printBelow writes a further table after an empty line. It writes nothing without rows, or if the output is for programs.
func printBelow[T any](o *cli.Operator, w io.Writer, rows []T, t columns.Of[T]) error {
	if !o.ForPeople() || len(rows) == 0 {
		return nil
	}
	fmt.Fprintln(w)
	return cli.PrintRows(o, w, rows, t)
}

func tierVerifyCommand() *cobra.Command {
	var o cli.Operator
	deep := false
	cmd := o.Endless(o.Lasting("verify", "Find lost segments and unknown objects; exit code 12 if a segment is lost, 10 if not all were read", func(in *cli.Invocation) error {
		p := cli.NewProgress()
		r, err := in.VerifyTier(deep, func(r *admin.TierReport) {
			if p.TTY {
				p.Line("%s, %s read, %d lost", admin.Counted(r.Segments, "segment"), admin.Size(uint64(r.ReadBytes)), r.LostCount)
			}
		})
		p.End()
		if admin.Refused(err, "TRYAGAIN", "CLUSTERDOWN", "OVERLOADED") {
			err = cli.Incomplete("not all was checked: " + err.Error())
		} else if err != nil && r.LostCount == 0 {
			return err
		}
		err = errors.Join(err, o.PrintFacts(in.Out, r, tierReportFacts(&r, err == nil)), printBelow(&o, in.Out, r.Lost, lostColumns), printBelow(&o, in.Out, r.Unknown, unknownColumns))
		if r.LostCount > 0 {
			const remedy = "put back the objects or the identity, or give their entries up with millrace tier drop STREAM"
			return errors.Join(&cli.CodeError{Code: cli.ExitDiffers, Err: fmt.Errorf("%s cannot be read: %s", admin.Counted(r.LostCount, "segment"), remedy)}, err)
		}
		return err
	}))
	cmd.Long = "The node at --addr reads the last block of each segment from the bucket, past its cache. That finds objects that are\n" +
		"missing, cut short or encrypted for another identity. --deep reads all blocks, and so finds damage anywhere.\n" +
		"Then the node lists the bucket. Objects that no shard knows are named, and never deleted.\n" +
		"Exit codes: 0 all segments can be read, 12 one is lost, 10 not all were checked."
	cmd.Flags().BoolVar(&deep, "deep", false, "read all blocks, and compare their checksums")
	return cmd
}

func tierDropCommand() *cobra.Command {
	var o cli.Operator
	deep, force := false, false
	cmd := o.Endless(o.DryRunFlag(o.Lasting("drop STREAM", "Delete the entries of a stream that lost segments had, so that readers can go on", func(in *cli.Invocation) error {
		key := []byte(in.Args[0])
		if database.Of(key) == 0 { // tier verify shows stored names, which include the database
			key = database.Number(o.Database).Key(key)
		}
		commands, effect, err := in.PlanDropLost(string(key), deep, force)
		if err != nil {
			return err
		}
		return o.CarryOut(in, admin.Plan{Words: commands[0], Effect: effect}, true, func() (string, error) {
			dropped := int64(0)
			for i, words := range commands {
				reply, err := in.Change(words...)
				if err == nil {
					var n int64
					n, err = strconv.ParseInt(string(reply.Str), 10, 64)
					dropped += n
				}
				if err != nil {
					return "", fmt.Errorf("after %d of %d segments and %s: %w", i, len(commands), admin.Counted(dropped, "entry"), err)
				}
			}
			return fmt.Sprint(dropped), nil
		})
	})))
	cmd.Long = "Finds lost segments as tier verify does, and asks before it drops those of STREAM, in all its partitions. The node then\n" +
		"reads each of them again, and deletes only the entries of blocks that it cannot read. The reply is their number.\n" +
		"Putting the object back later does not return them. A node's cache or a mirror may still have them, and loses them too,\n" +
		"so try millrace stream export first."
	cmd.Flags().BoolVar(&deep, "deep", false, "read all blocks to find the lost segments")
	cmd.Flags().BoolVar(&force, "force", false, "also give up segments that are archived or fit no identity, and so may be sound")
	return cmd
}

// tierReportFacts describes a report line by line. listed says whether the bucket was listed.
func tierReportFacts(r *admin.TierReport, listed bool) []admin.Fact {
	var facts []admin.Fact
	add := func(label, format string, args ...any) {
		facts = append(facts, admin.Fact{Label: label, Value: fmt.Sprintf(format, args...)})
	}
	add("checked", "%s, of which %s were read", admin.Counted(r.Segments, "segment"), admin.Size(uint64(r.ReadBytes)))
	add("lost", "%s", admin.Counted(r.LostCount, "segment"))
	if !listed {
		return facts
	}
	add("in the bucket", "%s, %s", admin.Counted(r.Objects, "object"), admin.Size(uint64(r.ObjectBytes)))
	add("unknown", "%s, %s", admin.Counted(r.UnknownCount, "object"), admin.Size(uint64(r.UnknownBytes)))
	for _, id := range slices.Sorted(maps.Keys(r.Others)) {
		if !clusterIDForm.MatchString(id) { // such as the files of a backup repository at the same address
			add("no segments", "%v has %s", admin.Text(id), admin.Counted(r.Others[id], "object"))
			continue
		}
		add("other cluster", "%v has %s, of which this one knows %s", admin.Text(id), admin.Counted(r.Others[id], "object"), admin.Number(r.Borrowed[id]))
	}
	return facts
}
