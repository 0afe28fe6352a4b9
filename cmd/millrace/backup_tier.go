package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/backup"
	"millrace/internal/format/cold"
	"millrace/internal/service/tier"
)

// exportHoldSlack is how far the hold of an export reaches to each side of its start, because only the cluster knows the exact moment.
const exportHoldSlack = time.Hour

// tierFlags adds the flags by which a tool reads the cold entries of a backup.
func tierFlags(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().String("tier", "", "`bucket` with the cold entries, as the nodes have it in --tier")
	cmd.Flags().String("tier-identity-file", "", "`file` with the age identities that decrypt cold entries")
	return cmd
}

// openTier returns the bucket of tierFlags, or nil if there is none.
func openTier(cmd *cobra.Command) (*tier.Bucket, error) {
	if cmd.Flags().Lookup("tier") == nil {
		return nil, nil
	}
	address, identities := cmd.Flag("tier").Value.String(), cmd.Flag("tier-identity-file").Value.String()
	switch {
	case address == "" && identities != "":
		return nil, usageError("--tier-identity-file needs --tier")
	case address == "":
		return nil, nil
	}
	b, err := tier.Open(address, identities)
	if err != nil {
		return nil, usageError("--tier: %v", err)
	}
	return b, nil
}

// holdForExport protects the present cold entries until release is called. A bucket that takes no hold, for example
// with credentials that only read, causes a warning: an export that loses an object fails, and leaves no file.
func holdForExport(ctx context.Context, cmd *cobra.Command) (release func(), err error) {
	b, err := openTier(cmd)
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
		cmd.PrintErrf("warning: %v\nThe backup has all local data. Its cold entries are protected only if an earlier backup has written the hold of this repository, "+
			"so take another backup once the bucket is back.\n", reason)
	}
}

// tierVerdict checks that the bucket has and protects the cold entries of p, and returns what backup verify says about them.
func tierVerdict(ctx context.Context, r *backup.Repository, p *backup.Point, deep bool) (string, error) {
	if r.Tier == nil {
		if !deep { // the map of an encrypted repository needs a key, which this check does not
			return "", nil
		}
		if had, err := r.HadTier(ctx, p); !had {
			return "", err
		}
		return " Cold entries were not read: --tier checks them too.", nil
	}
	if !deep && r.Readable() { // a deep check has read the objects
		if err := r.VerifyObjects(ctx, p); err != nil {
			return "", err
		}
	}
	switch held, err := r.IsHeld(ctx, p); {
	case err != nil:
		return "", err
	case !held:
		return "", incomplete("no hold in the bucket protects the cold entries of this moment: the next backup writes one")
	case !r.Readable(): // no failure, because the machine that takes backups has no identity
		return " A hold protects its cold entries. Their objects were not checked: the repository is encrypted, so that needs --identity.", nil
	}
	return " The bucket has its cold entries, and a hold protects them.", nil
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

// errRestoreNeedsTier ends a restore that could not protect its cold entries.
var errRestoreNeedsTier = usageError("the cluster had tiered storage, and %v. --without-tier restores without protecting them, also if the bucket is lost", backup.ErrNoTier)

// adviseOnCold tells the operator what a restored cluster needs from the bucket. It returns an error if objects are missing.
func adviseOnCold(cmd *cobra.Command, r backup.Restored) error {
	n := r.Objects
	switch objects := admin.Counted(int64(n.Needed), "object"); {
	case n.Needed == 0:
	case r.Hold == "":
		cmd.PrintErrf("warning: the cold entries are in %s of the bucket, which no hold of this restore protects. Nodes read them only with --tier.\n", objects)
	default:
		cmd.PrintErrf("Give each node the same --tier: the cold entries stay in %s there, protected by the hold %s.\n", objects, r.Hold)
		cmd.PrintErrf("Once the old cluster is gone for good, run millrace tier adopt %s, and then millrace tier release %s.\n", r.OldCluster, r.Hold)
		for _, id := range r.EarlierClusters {
			cmd.PrintErrf("Some objects are of the earlier cluster %s. Keep the hold until that one is gone and adopted too.\n", admin.Text(id))
		}
		cmd.PrintErrln("Keep the hold for as long as another restored cluster shares these objects.")
	}
	if r.RepositoryHold != "" { // it has no end, and no further backup of the old cluster moves its start
		cmd.PrintErrf("Once you need this repository no more, run millrace tier release %s. Until then, the bucket keeps all that the new cluster deletes.\n", admin.Text(r.RepositoryHold))
	}
	if n.Missing > 0 {
		return incomplete(fmt.Sprintf("restored, but the bucket lacks %d of %d objects, such as %s: their entries answer TIERLOST", n.Missing, n.Needed, n.FirstMissing))
	}
	return nil
}
