package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"filippo.io/age"
	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/columns"
	"millrace/cmd/millrace/internal/settings"
	"millrace/node/offline"
	"millrace/node/tier"
	"millrace/transfer/backup"
)

// BackupCommand returns millrace backup.
func BackupCommand() *cobra.Command {
	return cli.Noun("backup", "Back the cluster up, and restore it; REPOSITORY is a directory or s3://BUCKET/PREFIX",
		backupInitCommand(), backupCreateCommand(), backupArchiveCommand(), backupListCommand(), backupVerifyCommand(), backupPruneCommand(), backupRestoreCommand())
}

// repositoryVerb returns a subcommand whose first argument is a repository. It has no connection.
func repositoryVerb(o *cli.Operator, use, short string, run func(*cli.Invocation, *backup.Repository) error) *cobra.Command {
	cmd := o.Endless(o.Command(use, short, cli.ArgsOfUse, func(ctx context.Context, cmd *cobra.Command, args []string) error {
		r, err := openRepository(ctx, cmd, args[0])
		if err != nil {
			return err
		}
		return run(&cli.Invocation{Ctx: ctx, Cmd: cmd, Out: cmd.OutOrStdout(), Args: args}, r)
	}))
	cmd.ValidArgsFunction = nil
	return identityFlag(cmd)
}

func identityFlag(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().String("identity", "", "`file` with a private key of age, to read the data of an encrypted repository")
	return cmd
}

func openRepository(ctx context.Context, cmd *cobra.Command, address string) (*backup.Repository, error) {
	store, err := backup.OpenStore(address)
	if err != nil {
		return nil, cli.UsageError("%v", err)
	}
	r, err := backup.Open(ctx, store)
	if err != nil {
		return nil, err
	}
	if r.Tier, err = settings.OpenTier(cmd); err != nil {
		return nil, err
	}
	r.Progress = byteProgress()
	r.Fatal = func(err error) { os.Exit(cli.Report(cmd.ErrOrStderr(), err)) }
	keys, err := cli.SecretFile(cmd.Flags(), "identity")
	if keys != "" {
		r.Identities, err = age.ParseIdentities(strings.NewReader(keys))
	}
	return r, err
}

func warnOfLifecycle(ctx context.Context, cmd *cobra.Command, r *backup.Repository) (warned bool) {
	harms := r.HarmfulRules(ctx)
	for _, harm := range harms {
		cmd.PrintErrf("warning: %s. New backups share old files, so exempt the repository, and delete with millrace backup prune.\n", harm)
	}
	return len(harms) > 0
}

// byteProgress returns a function that shows how many bytes are done, now and then.
func byteProgress() func(done, total int64) {
	show := cli.Occasionally()
	return func(done, total int64) {
		if total == 0 {
			show("%s read", admin.Size(uint64(done)))
		} else {
			show("%s of %s", cli.Bar(uint64(done), uint64(total)), admin.Size(uint64(total)))
		}
	}
}

func backupInitCommand() *cobra.Command {
	var recipients []string
	var ifMissing bool
	cmd := &cobra.Command{Use: "init REPOSITORY", Short: "Make a repository", Args: cli.ArgsOfUse, RunE: func(cmd *cobra.Command, args []string) error {
		store, err := backup.OpenStore(args[0])
		if err != nil {
			return cli.UsageError("%v", err)
		}
		if ifMissing {
			if _, err := backup.Open(cmd.Context(), store); err == nil { // Init reports any other failure, and overwrites nothing
				cmd.PrintErrln("The repository exists already. Its encryption stays as it is.")
				return nil
			}
		}
		r, err := backup.Init(cmd.Context(), store, recipients)
		if err == nil {
			warnOfLifecycle(cmd.Context(), cmd, r)
		}
		return err
	}}
	cmd.Flags().StringArrayVar(&recipients, "recipient", nil, "public `key` of age for which all data is encrypted; may be given several times")
	cmd.Flags().BoolVar(&ifMissing, "if-missing", false, "succeed without a change if the repository exists")
	return cmd
}

// BackupRow describes a backup.
type BackupRow struct {
	ID       string    `json:"id"`
	Time     time.Time `json:"time"`
	Until    time.Time `json:"until"` // the end of its archive; Time without one
	Bytes    int64     `json:"bytes"`
	NewBytes int64     `json:"new_bytes"`
}

func rowOf(m *backup.Manifest, until time.Time) BackupRow {
	return BackupRow{m.ID, cmp.Or(m.Taken, m.Time), until, m.Size(), m.NewBytes}
}

func printBackups(o *cli.Operator, w io.Writer, rows ...BackupRow) error {
	cli.NewProgress().End()
	return cli.PrintRows(o, w, append([]BackupRow{}, rows...), columns.Of[BackupRow]{Head: "ID,TIME,UNTIL,#SIZE,#NEW", Row: func(b BackupRow) []any {
		return []any{b.ID, b.Time.Format(time.RFC3339Nano), b.Until.Format(time.RFC3339Nano), admin.Size(uint64(b.Bytes)), admin.Size(uint64(b.NewBytes))}
	}})
}

func rateFlag(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().Var(&cli.SizeValue{Bytes: new(int64(64 << 20)), Unit: 1 << 20}, "rate", "`size` of the cluster's data that is read in a second, in MiB or with a unit; 0 means no limit")
	return cmd
}

// source returns the cluster at --addr, after one try to reach each node until one answers. Later, a backup waits for nodes that are away.
func source(ctx context.Context, o *cli.Operator, cmd *cobra.Command) (backup.Source, error) {
	rate := cmd.Flags().Lookup("rate").Value.(*cli.SizeValue) // rateFlag has added it
	source := backup.Source{BytesPerSecond: *rate.Bytes}
	err := errors.New("no node is named")
	for addr := range strings.SplitSeq(o.Addr, ",") {
		one := *o
		one.Addr, one.Timeout = addr, cli.DialTimeout
		source.Nodes = append(source.Nodes, one.Connect)
		if err != nil {
			err = reach(ctx, &one)
		}
	}
	return source, err
}

// reach connects to the node of o, and logs in.
func reach(ctx context.Context, o *cli.Operator) error {
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	return o.With(ctx, func(c *admin.Conn) error {
		if _, err := c.Do("PING"); admin.Refused(err, admin.NeedsTLS) { // without a password, nothing has been sent yet
			return err
		}
		return nil // the backup reports all other failures, after its retries
	})
}

// warnOfDamage returns a backup.Source.Damaged.
func warnOfDamage(cmd *cobra.Command) func([]error) {
	return func(files []error) {
		cmd.PrintErrf("warning: %v (damaged files in all: %d)\nThe new backup stores that data again. Check the earlier ones with millrace backup verify --deep --at ID.\n", files[0], len(files))
	}
}

func backupCreateCommand() *cobra.Command {
	var o cli.Operator
	return withoutColdFlag(rateFlag(repositoryVerb(&o, "create REPOSITORY", "Back up all shards at one moment, while clients work; exit code 10 if cold entries could not be copied", func(in *cli.Invocation, r *backup.Repository) error {
		source, err := source(in.Ctx, &o, in.Cmd)
		if err != nil {
			return err
		}
		warnOfLifecycle(in.Ctx, in.Cmd, r)
		source.Unheld, source.Damaged = warnOfNoHold(in.Cmd), warnOfDamage(in.Cmd)
		chooseCold(in.Cmd, &source)
		m, err := r.Create(in.Ctx, source)
		if err != nil {
			return err
		}
		return cmp.Or(printBackups(&o, in.Out, rowOf(m, cmp.Or(m.Taken, m.Time))), lackOfCold(m))
	})))
}

func backupArchiveCommand() *cobra.Command {
	var o cli.Operator
	var a backup.Archive
	cmd := rateFlag(repositoryVerb(&o, "archive REPOSITORY", "Take backups and save all writes between them, until Ctrl-C, so that any moment can be restored", func(in *cli.Invocation, r *backup.Repository) error {
		if a.Every < 100*time.Millisecond || a.Every > 20*time.Second {
			return cli.UsageError("--every is between 100ms and 20s, because nodes keep records for 30 s")
		}
		source, err := source(in.Ctx, &o, in.Cmd)
		if err != nil {
			return err
		}
		warnOfLifecycle(in.Ctx, in.Cmd, r)
		a.Log, _, _ = cli.NewLogger("info", "auto") // fails only for other words
		r.Progress, source.Unheld, source.Damaged = nil, warnOfNoHold(in.Cmd), warnOfDamage(in.Cmd)
		chooseCold(in.Cmd, &source)
		return r.Archive(in.Ctx, source, a)
	}))
	cmd.Flags().DurationVar(&a.Every, "every", 10*time.Second, "`time` after which new writes are saved")
	cmd.Flags().DurationVar(&a.BackupEvery, "backup-every", 24*time.Hour, "`time` between two backups")
	return withoutColdFlag(cmd)
}

func backupListCommand() *cobra.Command {
	o := cli.Operator{Offline: cli.Always}
	var maxAge time.Duration
	cmd := repositoryVerb(&o, "list REPOSITORY", "Show the backups, and how far their archives reach; exit code 10 beyond --max-age", func(in *cli.Invocation, r *backup.Repository) error {
		all, err := r.Backups(in.Ctx)
		var rows []BackupRow
		for _, m := range all {
			until, e := r.ArchivedByClocks(in.Ctx, m)
			rows, err = append(rows, rowOf(m, until)), errors.Join(err, e)
		}
		if maxAge > 0 && !slices.ContainsFunc(rows, func(b BackupRow) bool { return time.Since(b.Until) < maxAge }) {
			err = cmp.Or(err, cli.Incomplete(fmt.Sprintf("nothing of the last %v can be restored", maxAge)))
		}
		return cmp.Or(printBackups(&o, in.Out, rows...), err)
	})
	cmd.Flags().DurationVar(&maxAge, "max-age", 0, "greatest `time` since the last moment that can be restored")
	return cmd
}

func atFlag(cmd *cobra.Command, at *string) {
	cmd.Flags().StringVar(at, "at", "latest", "`moment`: the ID of a backup, a time in its archive such as 2026-05-01T12:00:00Z (UTC if it has no zone), an age such as 15m, or latest")
}

func backupVerifyCommand() *cobra.Command {
	o := cli.Operator{Offline: cli.Always}
	at, deep := "", false
	cmd := repositoryVerb(&o, "verify REPOSITORY", "Check the files of a moment and their sums, or with --deep that it can be restored; exit code 12 if not, or 10 if cold entries were not checked or a lifecycle rule threatens it", func(in *cli.Invocation, r *backup.Repository) error {
		doomed := warnOfLifecycle(in.Ctx, in.Cmd, r)
		check, verdict := r.Verify, "all its files are there, and their sums are right"
		if !r.Readable() {
			verdict = "all its files are there. Their sums were not checked, because that needs --identity"
		}
		if deep {
			check, verdict = r.VerifyDeep, "all data was rebuilt, and every sum and count is right"
		}
		p, err := findMoment(in.Ctx, in.Cmd, r, at)
		if err == nil {
			err = check(in.Ctx, p)
		}
		if errors.Is(err, backup.ErrColdUnsure) {
			return cli.Incomplete(err.Error())
		} else if err != nil {
			return err
		}
		if doomed {
			return cli.Incomplete("backup " + p.Backup.ID + " is sound today, but a lifecycle rule of the bucket will take its files")
		}
		defer in.Cmd.PrintErrf("Verified backup %s: %s.%s\n", p.Backup.ID, verdict, tierVerdict(r, p))
		return printBackups(&o, in.Out, rowOf(p.Backup, p.Time))
	})
	atFlag(cmd, &at)
	cmd.Flags().BoolVar(&deep, "deep", false, "rebuild all data in TMPDIR, and check every sum and count")
	return settings.TierFlags(cmd)
}

func backupPruneCommand() *cobra.Command {
	o := cli.Operator{Offline: cli.Always}
	var last, days int
	cmd := o.DryRunFlag(repositoryVerb(&o, "prune REPOSITORY", "Delete old backups with their archives, and show them", func(in *cli.Invocation, r *backup.Repository) error {
		all, err := r.Backups(in.Ctx)
		if err != nil {
			return err
		}
		ids := backup.Expired(all, last, days)
		var rows []BackupRow
		for _, m := range all {
			if slices.Contains(ids, m.ID) {
				until, _ := r.ArchivedByClocks(in.Ctx, m) // a damaged archive may go too
				rows = append(rows, rowOf(m, until))
			}
		}
		if err := printBackups(&o, in.Out, rows...); err != nil || o.DryRun {
			return err
		}
		if err := o.Confirm(in.Cmd, fmt.Sprintf("Deletes %d of %d backups.", len(ids), len(all))); err != nil {
			return err
		}
		files, err := r.Prune(in.Ctx, ids)
		in.Cmd.PrintErrln(files, "files were deleted")
		return err
	}))
	cmd.Flags().IntVar(&last, "keep-last", 3, "`number` of the newest backups to keep")
	cmd.Flags().IntVar(&days, "keep-daily", 7, "`number` of days whose last backup is kept too")
	return cmd
}

func backupRestoreCommand() *cobra.Command {
	o := cli.Operator{Offline: cli.Always}
	at, withoutTier := "", false
	cmd := repositoryVerb(&o, "restore REPOSITORY DIRECTORY", "Fill an empty data directory, for the first node of a new cluster", func(in *cli.Invocation, r *backup.Repository) error {
		if r.Tier != nil && withoutTier {
			return cli.UsageError("give --tier or --without-tier, not both")
		}
		if r.Tier != nil {
			if err := tier.CheckAddress(in.Cmd.Flag("tier").Value.String(), in.Args[1]); err != nil {
				return cli.UsageError("--tier: %v", err)
			}
		}
		p, err := findMoment(in.Ctx, in.Cmd, r, at)
		if err != nil {
			return err
		}
		log, _, _ := cli.NewLogger("warn", "auto") // fails only for other words
		restored, err := r.Restore(in.Ctx, p, backup.RestoreOptions{Dir: in.Args[1], WithoutTier: withoutTier, Log: log})
		if errors.Is(err, backup.ErrNoTier) {
			return restoreNeedsTier(p)
		} else if err != nil {
			return err
		}
		for _, name := range restored.PausedMirrors {
			in.Cmd.PrintErrf("The mirror %v is paused. millrace mirror promote lets clients write to its streams. "+
				"millrace mirror resume follows the source again, and deletes all that the source has deleted.\n", admin.Text(name))
		}
		defer in.Cmd.PrintErrf("Start millrace server --data %s with your usual settings. Then start empty nodes with --join: until they have their copies, this is the only one.\n", in.Args[1])
		return cmp.Or(printBackups(&o, in.Out, rowOf(p.Backup, p.Time)), adviseOnCold(in.Cmd, restored))
	})
	openAndRestore := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		syscall.Umask(0o077)
		if err := offline.BeginRestore(args[1]); err != nil {
			return err
		}
		err := openAndRestore(cmd, args)
		if offline.RefuseRestoring(args[1]) != nil {
			cmd.PrintErrf("No node starts in %s until a restore succeeds there, or you empty it.\n", args[1])
		}
		return err
	}
	atFlag(cmd, &at)
	cmd.Flags().BoolVar(&withoutTier, "without-tier", false, "restore a cluster with tiered storage although --tier is not given, so that no bucket gets its cold entries and no hold protects them")
	return settings.TierFlags(cmd)
}

// findMoment returns the point of a repository that --at names, and echoes its time unless --at is latest or the ID of a backup.
func findMoment(ctx context.Context, cmd *cobra.Command, r *backup.Repository, at string) (*backup.Point, error) {
	p, err := r.Find(ctx, at)
	if err == nil && at != "latest" && at != p.Backup.ID {
		cli.EchoTime(cmd, "--at", at, p.Time)
	}
	return p, err
}
