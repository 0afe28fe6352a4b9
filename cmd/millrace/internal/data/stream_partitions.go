package data

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/columns"
)

func streamCreateCommand() *cobra.Command {
	var o cli.Operator
	partitions, field := 0, ""
	cmd := o.Change("create STREAM", "Create a stream that is spread over several partitions", false, func(in *cli.Invocation) (admin.Plan, error) {
		if field == "" || !in.Cmd.Flags().Changed("partitions") {
			return admin.Plan{}, cli.UsageError("--partitions and --by are required; a stream without partitions is created by its first entry")
		}
		if err := admin.CheckPartitions(partitions); err != nil {
			return admin.Plan{}, cli.UsageError("--partitions: %v", err)
		}
		return admin.PlanPartitioned(in.Args[0], partitions, admin.ParseText(field)), nil
	})
	cmd.Example = "  millrace stream create orders --partitions 12 --by customer"
	addPartitionFlags(cmd, &partitions, &field)
	return cmd
}

func addPartitionFlags(cmd *cobra.Command, partitions *int, field *string) {
	cmd.Flags().IntVar(partitions, "partitions", 0, "`number` of partitions, 1 to 256 (required); four for each node are a good start")
	cmd.Flags().StringVar(field, "by", "", "`field` whose value chooses the partition of an entry (required)")
}

func streamConvertCommand() *cobra.Command {
	var o cli.Operator
	partitions, field, force := 0, "", false
	cmd := o.Change("convert STREAM", "Give an ordinary stream partitions while it is in use; this cannot be undone", true, func(in *cli.Invocation) (admin.Plan, error) {
		if field == "" || !in.Cmd.Flags().Changed("partitions") {
			return admin.Plan{}, cli.UsageError("--partitions and --by are required")
		}
		if err := admin.CheckPartitions(partitions); err != nil {
			return admin.Plan{}, cli.UsageError("--partitions: %v", err)
		}
		p, err := in.PlanConvert(in.Args[0], partitions, admin.ParseText(field))
		if err != nil || in.Partitioned(in.Args[0]) {
			return p, err
		}
		warning, err := checkPartitionField(in.Conn, in.Args[0], admin.ParseText(field), force)
		if force && warning != "" {
			p.Words = append(p.Words, "FORCE")
		}
		p.Effect = strings.TrimSpace(warning + "\n" + p.Effect)
		return p, err
	})
	cmd.Flags().BoolVar(&force, "force", false, "go on although none of the newest entries has the field of --by; otherwise that is exit code 3")
	cmd.Example = "  millrace stream convert orders --partitions 12 --by customer --dry-run"
	addPartitionFlags(cmd, &partitions, &field)
	return cmd
}

func streamScaleCommand() *cobra.Command {
	var o cli.Operator
	flag := ""
	cmd := o.Change("scale STREAM [PARTITIONS]", "Give a partitioned stream a multiple of its partitions; this cannot be undone", true, func(in *cli.Invocation) (admin.Plan, error) {
		typed := cmp.Or(cli.Optional(in.Args, 1), flag)
		if typed == "" || flag != "" && flag != typed {
			return admin.Plan{}, cli.UsageError("name one number of partitions, after the stream or in --partitions")
		}
		n, _ := strconv.Atoi(typed) // the check refuses the result of a failure
		if err := admin.CheckPartitions(n); err != nil {
			return admin.Plan{}, cli.UsageError("%.40q: %v", typed, err)
		}
		return in.PlanScale(in.Args[0], n)
	})
	cmd.Flags().StringVar(&flag, "partitions", "", "`number` of partitions, in place of the argument")
	cmd.Example = "  millrace stream scale orders 24"
	return cmd
}

// printPartitions writes the table below the facts of a partitioned stream. Other formats have the partitions in the stream's object.
func printPartitions(o *cli.Operator, in *cli.Invocation, p *admin.Partitioning) error {
	if p == nil || len(p.Partitions) == 0 || !o.ForPeople() {
		return nil
	}
	fmt.Fprintln(in.Out)
	return cli.PrintRows(o, in.Out, p.WithOrigin(), columns.Of[admin.Partition]{Head: "#PARTITION,NAME,#SHARD,#ENTRIES,#WAITING GROUPS", Row: func(p admin.Partition) []any {
		return []any{p.Number, p.Name, p.Shard, p.Entries, p.WaitingGroups}
	}})
}
