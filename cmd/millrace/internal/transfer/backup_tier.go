package transfer

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/settings"
	"millrace/internal/format/cold"
	"millrace/transfer/backup"
)

// exportHoldSlack is how far the hold of an export reaches to each side of its start, because only the cluster knows the exact moment.
const exportHoldSlack = time.Hour

// holdForExport protects the present cold entries until release is called. A bucket that takes no hold, for example
// with credentials that only read, causes a warning: an export that loses an object fails, and leaves no file.
func holdForExport(ctx context.Context, cmd *cobra.Command) (release func(), err error) {
	b, err := settings.OpenTier(cmd)
	if b == nil {
		return func() {}, err
	}
	if err := b.Check(ctx); err != nil {
		return nil, fmt.Errorf("--tier: %w", err)
	}
	now := time.Now()
	name, err := backup.HoldPeriod(ctx, b, "export", "an export", now.Add(-exportHoldSlack), now.Add(exportHoldSlack))
	if err != nil {
		cmd.PrintErrf("warning: the bucket takes no hold, so the export may fail if it takes longer than tier-grace: %v\n", err)
		return func() {}, nil
	}
	return func() {
		if err := backup.ReleaseHold(ctx, b, name); err != nil {
			cmd.PrintErrln("warning:", err)
		}
	}, nil
}

// warnOfNoHold returns a backup.Source.Unheld.
func warnOfNoHold(cmd *cobra.Command) func(error) {
	return func(reason error) {
		cmd.PrintErrf("warning: %v\nThe backup has all local data. The cold entries that it lacks are protected only if an earlier backup has written the hold of this repository, "+
			"so take another backup once the bucket is back.\n", reason)
	}
}

func withoutColdFlag(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().Bool("without-cold", false, "leave the cold entries out, so that they are lost with the bucket of tiered storage")
	return cmd
}

// chooseCold applies withoutColdFlag to source.
func chooseCold(cmd *cobra.Command, source *backup.Source) {
	source.WithoutCold, _ = cmd.Flags().GetBool("without-cold") // withoutColdFlag has added it
	source.ColdUnserved = func() {
		cmd.PrintErrln("warning: the backup has no cold entries, because a node runs release 1.2. Take another one when all nodes are upgraded.")
	}
}

// lackOfCold returns an error if m was meant to have cold entries that it lacks.
func lackOfCold(m *backup.Manifest) error {
	if m.Cold == nil || m.Cold.Lacks == "" {
		return nil
	}
	return cli.Incomplete("the backup has all local data, but lacks cold entries, because " + m.Cold.Lacks)
}

// tierVerdict returns what backup verify says about the cold entries of p, which have passed its check.
func tierVerdict(r *backup.Repository, p *backup.Point) string {
	switch {
	case !p.HasCold() && r.Tier != nil:
		return " The bucket has the cold entries that the repository lacks, and a hold protects them."
	case p.HasCold() && p.Backup.Cold.Bytes > 0:
		return " The repository has its cold entries."
	}
	return ""
}

// adviseOnLostSegment adds the way to get the other entries to the error of an export that has met a lost segment.
func adviseOnLostSegment(cmd *cobra.Command, err error) error {
	if _, lost := errors.AsType[*cold.Lost](err); !lost || !errors.Is(err, backup.ErrDamaged) {
		return err
	}
	way := "run millrace tier drop STREAM, and export again"
	if cmd.Flags().Changed("from-backup") {
		way = "run millrace backup restore with --tier, start a node there, run millrace tier drop STREAM on it, and export from that node"
	}
	return fmt.Errorf("%w\nPut the object back if you can. To get the other entries without it, %s. See docs/how-to/tiering.md", err, way)
}

// restoreNeedsTier returns the error of a restore of p that has no bucket for its cold entries.
func restoreNeedsTier(p *backup.Point) error {
	if p.HasCold() {
		return cli.UsageError("the cluster had tiered storage, and its cold entries need a bucket: name the old one with --tier, or an empty bucket or directory, " +
			"which the restore fills. --without-tier restores only the rest")
	}
	return cli.UsageError("the cluster had tiered storage, and %v. --without-tier restores without protecting them, also if the bucket is lost", backup.ErrNoTier)
}

// adviseOnCold tells the operator what a restored cluster needs from the bucket. It returns an error if objects are missing.
func adviseOnCold(cmd *cobra.Command, r backup.Restored) error {
	n := r.Objects
	switch objects := admin.Counted(int64(n.Needed), "object"); {
	case n.Needed == 0:
	case r.Hold == "":
		cmd.PrintErrf("warning: the cold entries were not restored. Nodes read them only if --tier names the old bucket, where no hold of this restore protects their %s.\n", objects)
	default:
		if n.Written > 0 {
			cmd.PrintErrf("The restore has written %s into the bucket.\n", admin.Counted(int64(n.Written), "object"))
		}
		cmd.PrintErrf("Give each node the same --tier: the cold entries are in %s there, protected by the hold %s.\n", objects, r.Hold)
		when := "Once the old cluster is gone for good"
		if r.NewBucket {
			when = "The old cluster does not use this bucket. So once the new one is up"
		}
		cmd.PrintErrf("%s, run millrace tier adopt %s, and then millrace tier release %s.\n", when, r.OldCluster, r.Hold)
		for _, id := range r.EarlierClusters {
			cmd.PrintErrf("Some objects are of the earlier cluster %s. Keep the hold until that one is gone and adopted too.\n", admin.Text(id))
		}
		cmd.PrintErrln("Keep the hold for as long as another restored cluster shares these objects.")
	}
	if r.RepositoryHold != "" { // it has no end, and no further backup of the old cluster moves its start
		cmd.PrintErrf("Once you need this repository no more, run millrace tier release %s. Until then, the bucket keeps all that the new cluster deletes.\n", admin.Text(r.RepositoryHold))
	}
	if n.Missing > 0 {
		return cli.Incomplete(fmt.Sprintf("restored, but the repository and the bucket lack %d of %d objects, such as %s: their entries answer TIERLOST", n.Missing, n.Needed, n.FirstMissing))
	}
	return nil
}
