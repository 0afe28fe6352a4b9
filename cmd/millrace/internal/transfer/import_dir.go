package transfer

import (
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"millrace/cmd/millrace/internal/cli"
	"millrace/stream/rdb"
	"millrace/transfer/legacy"
	"millrace/transfer/migrate"
)

// fromDirs begins a --from that names the data directories of a cluster of level 1.
const fromDirs = "dir:"

// withDirs calls use with the keys in the directories of --from.
func (i *importer) withDirs(cmd *cobra.Command, use func(migrate.Values) error) error {
	paths := strings.Split(strings.TrimPrefix(i.from, fromDirs), ",")
	if slices.Contains(paths, "") {
		return cli.UsageError("--from is dir:PATH[,PATH...], with the data directory of each node")
	}
	ctx := cmd.Context()
	old, err := legacy.Open(ctx, paths, i.spool)
	if err != nil {
		return err
	}
	for name, value := range old.Settings() {
		i.Log.Warn("the old cluster has a setting that an import does not copy: use millrace config set", "name", name, "value", value)
	}
	err = use(func(visit func(*rdb.Key) error) error { return old.Keys(ctx, visit) })
	return errors.Join(err, old.Close())
}
