package transfer

import (
	"bufio"
	"cmp"
	"context"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/columns"
	"millrace/cmd/millrace/internal/settings"
	"millrace/internal/base/durable"
	"millrace/internal/format/database"
	"millrace/transfer/backup"
	"millrace/transfer/migrate"
)

// ExportCommand returns millrace export.
func ExportCommand() *cobra.Command {
	var o cli.Operator
	var from, at, match, target string
	run := func(ctx context.Context, cmd *cobra.Command, args []string) error {
		export, err := exporterFor(args[0], target)
		if err != nil {
			return err
		}
		switch _, err := os.Lstat(args[0]); {
		case err == nil && args[0] != standardOutput:
			return cli.UsageError("%s exists already, and an export overwrites nothing", args[0])
		case from == "" && at != "latest":
			return cli.UsageError("--at needs --from-backup: the cluster has only its present state")
		}
		var counts []migrate.Count
		write := func(ctx context.Context, r *backup.Repository, p *backup.Point) error {
			return writeExport(cmd, args[0], func(w io.Writer) (err error) {
				ofDatabase := database.Number(o.Database).Key([]byte(match))
				counts, err = export(ctx, r, p, migrate.Pattern(ofDatabase), w)
				return err
			})
		}
		switch {
		case from != "":
			err = atMoment(ctx, cmd, from, at, write)
		case args[0] == standardOutput: // it cannot take back what it has written
			err = atPresent(ctx, &o, cmd, write)
		default:
			err = backup.WithNewViews(func() error { return atPresent(ctx, &o, cmd, write) })
		}
		if err != nil {
			return adviseOnLostSegment(cmd, err)
		}
		defer warnOfNoKeys(cmd, counts, migrate.Pattern(match))
		summary := cmd.OutOrStdout()
		if args[0] == standardOutput {
			summary = cmd.ErrOrStderr()
		}
		return cmp.Or(printCounts(&o, summary, counts), leftOut(counts))
	}
	cmd := rateFlag(settings.TierFlags(identityFlag(o.Endless(o.Command("export FILE", "Write all keys at one moment to FILE.rdb, which Redis loads, or to FILE.jsonl", cli.ArgsOfUse, func(ctx context.Context, cmd *cobra.Command, args []string) error {
		return leavingRoom(ctx, vfs.Default, func(ctx context.Context) error { return run(ctx, cmd, args) })
	})))))
	cmd.Long, cmd.ValidArgsFunction = cmd.Short+".\nThe FILE - is the standard output, which gets JSON lines, or with --target an RDB file."+
		"\nA moment of an archive, which is the default of --from-backup if there is one, may need room in TMPDIR for a copy of the data"+
		"\nand for the writes since the backup. --at with the ID of a backup avoids that."+
		"\nThe exit code is 10 if the file cannot hold everything.", nil
	atFlag(cmd, &at)
	cmd.Flags().StringVar(&from, "from-backup", "", "`repository` to read instead of the cluster")
	cmd.Flags().StringVar(&match, "match", "*", "`pattern` for the keys")
	cmd.Flags().StringVar(&target, "target", "", "`server` that is to load FILE.rdb: "+exportTargets+"; without it, redis-7.0")
	return cmd
}

// standardOutput is the FILE that gets an export out of a container, which has no program to copy a file with.
const standardOutput = "-"

// writeExport lets write fill a new file, or the standard output.
func writeExport(cmd *cobra.Command, file string, write func(io.Writer) error) error {
	if file != standardOutput {
		return durable.Write(file, write)
	}
	signal.Ignore(syscall.SIGPIPE) // otherwise a closed pipe would end the process, and leave the data in TMPDIR
	w := bufio.NewWriter(cmd.OutOrStdout())
	return cmp.Or(write(w), w.Flush())
}

const exportTargets = "redis-7.0, redis-latest, valkey-7.2 or valkey-9.1"

// exporter writes the keys of a point of a backup in one format.
type exporter func(context.Context, *backup.Repository, *backup.Point, migrate.Pattern, io.Writer) ([]migrate.Count, error)

// exporterFor chooses the format by the name of a file and the value of --target.
func exporterFor(file, target string) (exporter, error) {
	ending := filepath.Ext(file)
	switch {
	case file == standardOutput && target == "":
		ending = ".jsonl"
	case file == standardOutput:
		ending = ".rdb"
	}
	export := func(ctx context.Context, r *backup.Repository, p *backup.Point, match migrate.Pattern, w io.Writer) ([]migrate.Count, error) {
		return migrate.Export(ctx, r, p, match, ending == ".rdb", w)
	}
	switch {
	case ending == ".jsonl" && target == "":
		return export, nil
	case ending == ".jsonl":
		return nil, cli.UsageError("--target is for a file that ends with .rdb: only Millrace loads JSON lines")
	case ending != ".rdb":
		return nil, cli.UsageError("%s must end with .rdb or .jsonl, which chooses the format", file)
	}
	switch strings.ToLower(target) {
	case "", "redis-7.0", "valkey-7.2":
		return export, nil
	case "redis-latest", "valkey-9.1":
		return migrate.ExportShortRDB, nil
	}
	return nil, cli.UsageError("--target: %.40q is not %s; take the newest that is not newer than the server", target, exportTargets)
}

// A pointReader reads a moment of a repository or a cluster.
type pointReader func(context.Context, *backup.Repository, *backup.Point) error

// atMoment lets read work on a moment of a repository.
func atMoment(ctx context.Context, cmd *cobra.Command, address, at string, read pointReader) error {
	r, err := openRepository(ctx, cmd, address)
	if err != nil {
		return err
	}
	p, err := findMoment(ctx, cmd, r, at)
	if err != nil {
		return err
	}
	return read(ctx, r, p)
}

// atPresent lets read work on the cluster as it is now.
func atPresent(ctx context.Context, o *cli.Operator, cmd *cobra.Command, read pointReader) error {
	source, err := source(ctx, o, cmd)
	if err != nil {
		return err
	}
	release, err := holdForExport(ctx, cmd)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "millrace-export-")
	cleanUp := func() { _ = os.RemoveAll(dir); release() }
	defer cleanUp()
	if err != nil {
		return err
	}
	store, _ := backup.OpenStore(dir) // cannot fail for a path
	if _, err := backup.Init(ctx, store, nil); err != nil {
		return err
	}
	r, err := openRepository(ctx, cmd, dir)
	if err != nil {
		return err
	}
	exit := r.Fatal
	r.Temporary, r.Fatal = true, func(err error) { cleanUp(); exit(err) }
	return r.Present(ctx, source, func(ctx context.Context, p *backup.Point) error { return read(ctx, r, p) })
}

// warnOfNoKeys says why counts is empty, if it is.
func warnOfNoKeys(cmd *cobra.Command, counts []migrate.Count, match migrate.Pattern) {
	switch {
	case len(counts) > 0:
	case match == "*":
		cmd.PrintErrln("warning: there are no keys")
	default:
		cmd.PrintErrf("warning: no key matches --match %q\n", match)
	}
}

// leftOut returns an error with cli.ExitUnhealthy if counts has things that did not arrive.
func leftOut(counts []migrate.Count) error {
	if slices.ContainsFunc(counts, migrate.Count.IsLeftOut) {
		return cli.Incomplete("done, but some things were left out")
	}
	return nil
}

func printCounts(o *cli.Operator, w io.Writer, counts []migrate.Count) error {
	cli.NewProgress().End()
	return cli.PrintRows(o, w, counts, columns.Of[migrate.Count]{Head: "KIND,#NUMBER,FOR EXAMPLE", Row: func(c migrate.Count) []any { return []any{c.Kind, c.Number, cli.UnlessEmpty(c.Example)} }})
}
