package transfer

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"millrace/cmd/millrace/internal/cli"
	"millrace/transfer/migrate"
)

// fileSource returns the kind and the path of the files that --from names. Without a prefix such as "rdb:", the content
// decides. kind is empty for a server and for data directories.
func fileSource(from string) (kind, path string, err error) {
	kind, path, found := strings.Cut(from, ":")
	switch {
	case found && (kind == migrate.KindRDB || kind == migrate.KindAOF) && migrate.IsExport(path):
		return "", "", cli.UsageError("%s has the JSON lines of an export: leave out %q", path, kind+":")
	case found && slices.Contains([]string{migrate.KindRDB, migrate.KindAOF, migrate.KindLines}, kind):
		return kind, path, nil
	case strings.HasPrefix(from, fromDirs), strings.Contains(from, "://"):
		return "", "", nil
	}
	// A mistyped name of a file must not be looked up as a host. HOST/3 names a database.
	_, database, slash := strings.Cut(from, "/")
	likeFile := !found && slash && strings.Trim(database, "0123456789") != "" ||
		slices.Contains([]string{".jsonl", ".ndjson", ".json", ".rdb", ".aof"}, strings.ToLower(filepath.Ext(from)))
	if _, err := os.Stat(from); err != nil && !likeFile {
		return "", "", nil
	}
	kind, err = migrate.KindOf(from)
	return kind, from, err
}

// hasFiles reports whether dir is a directory that is not empty.
func hasFiles(dir string) bool {
	entries, _ := os.ReadDir(dir) // a missing one has none
	return len(entries) > 0
}

// conclude says that a dry run has changed nothing. It returns an error with cli.ExitUnhealthy if something is left out.
func (i *importer) conclude(cmd *cobra.Command, counts []migrate.Count) error {
	err := leftOut(counts)
	if !i.Options.DryRun {
		return err
	}
	cmd.PrintErrln("This was a dry run: nothing has changed.")
	if err != nil {
		return &cli.CodeError{Code: cli.ExitUnhealthy, Err: errors.New("some things would be left out")}
	}
	return nil
}
