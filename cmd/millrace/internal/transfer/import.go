package transfer

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/internal/base/address"
	"millrace/internal/base/repeat"
	"millrace/transfer/migrate"
)

// importer has the flags that import and its subcommands share.
type importer struct {
	cli.Operator
	migrate.Options
	from, spool string
	follow      bool
	renumber    []string
	source      cli.Operator // Redis
}

// verb returns a command that shows the counts of an import after run. It ends with cli.ExitUnhealthy if something was left out.
func (i *importer) verb(use, short string, run func(*cobra.Command, *migrate.Import) error) *cobra.Command {
	cmd := i.Endless(i.Command(use, short, cli.NoArgs, func(ctx context.Context, cmd *cobra.Command, _ []string) error {
		if i.from == "" {
			return cli.UsageError("--from is required")
		}
		if err := i.checkDatabases(); err != nil {
			return err
		}
		if err := i.With(ctx, func(*admin.Conn) error { return nil }); err != nil {
			return err
		}
		i.Target, i.Into, i.Progress = i.Connect, i.Database, cli.Occasionally()
		i.Log = slog.New(repeat.NewHandler(cli.PlainLog{W: os.Stderr}))
		if i.follow || !i.ForPeople() {
			i.Log, _, _ = cli.NewLogger("info", "auto") // fails only for other words
		}
		im := migrate.NewImport(ctx, i.Options)
		err := run(cmd, im)
		if err == nil && i.Options.DryRun && !i.AllDatabases { // which checks each database itself
			err = im.CheckTarget()
		}
		if err != nil && cmd.Context().Err() != nil {
			err = errors.New("interrupted")
		}
		counts := im.Counts()
		if err != nil && len(counts) == 0 {
			return err
		}
		if !i.follow && cmd.Name() != "cutover" { // these may go on from keys that are copied already
			defer warnOfNoKeys(cmd, counts, i.Match)
		}
		return cmp.Or(printCounts(&i.Operator, cmd.OutOrStdout(), counts), err, i.conclude(cmd, counts))
	}))
	fs := cmd.Flags()
	fs.StringVar(&i.from, "from", "", "the `source`: redis[s]://[USER@]HOST:PORT[/DATABASE] of a server or of any node of a Redis Cluster; for import also rdb:FILE, or aof:FILE or DIRECTORY; for import and verify also FILE.jsonl, which export wrote, or dir:PATH[,PATH...], the data directories of a stopped cluster of level 1")
	fs.String("from-password-file", "", "`file` with the password for the source")
	fs.StringVar(&i.source.Secure.CACert, "from-cacert", "", "PEM `file` with the authorities of a source with TLS")
	fs.StringVar(&i.source.Secure.Cert, "from-cert", "", "PEM `file` with the certificate to show to it")
	fs.StringVar(&i.source.Secure.Key, "from-key", "", "PEM `file` with the key of --from-cert")
	fs.StringVar((*string)(&i.Match), "match", "*", "`pattern` for the keys")
	fs.BoolVar(&i.Replace, "replace", false, "accept that the cluster has keys that match; those of the source overwrite them")
	fs.BoolVar(&i.AllDatabases, "all-databases", false, "take all databases of the source, each into the database with its number")
	fs.StringSliceVar(&i.renumber, "renumber", nil, "with --all-databases, `pairs` such as 0=5,17=6: database 0 of the source becomes 5, and 17 becomes 6")
	return cmd
}

// checkDatabases checks --all-databases, and reads --renumber.
func (i *importer) checkDatabases() (err error) {
	if i.Renumber, err = migrate.ParseRenumbering(i.renumber); err != nil {
		return cli.UsageError("--renumber: %v", err)
	}
	switch {
	case !i.AllDatabases && i.Renumber != nil:
		return cli.UsageError("--renumber needs --all-databases; for one database, write its numbers in --from and --addr")
	case !i.AllDatabases:
		return nil
	case i.Database != 0:
		return cli.UsageError("--all-databases excludes a database in --addr; --renumber 0=%d sends database 0 there", i.Database)
	}
	kind, _, err := fileSource(i.from)
	if kind != migrate.KindLines && !strings.HasPrefix(i.from, fromDirs) {
		return err
	}
	if i.Renumber != nil {
		return cli.UsageError("--renumber needs a server or the files of Redis in --from")
	}
	i.AllDatabases = false // these sources keep the numbers anyway
	return nil
}

// withSource calls use with the server in --from.
func (i *importer) withSource(cmd *cobra.Command, use func(migrate.Redis) error) error {
	server, err := sourceServer(i.from)
	if err != nil {
		return err
	}
	database, named, err := address.NamedDatabase(server)
	switch {
	case err != nil:
		return cli.UsageError("--from: %v", err)
	case i.AllDatabases && database != 0:
		return cli.UsageError("--all-databases excludes a database in --from")
	}
	i.source.Addr, i.source.User, i.source.Secure.On = server.HostPort, server.User, server.TLS
	password, err := cli.SecretFile(cmd.Flags(), "from-password-file")
	if err != nil {
		return err
	}
	source := migrate.Redis{Addr: i.source.Addr, Dial: i.dialSource, Database: database, Select: i.AllDatabases || named}
	switch {
	case i.source.User != "":
		source.Login = []string{"AUTH", i.source.User, password}
	case password != "":
		source.Login = []string{"AUTH", password}
	}
	return use(source)
}

// sourceServer returns the server that --from names. It does not take the name of a file for a host.
func sourceServer(from string) (address.Server, error) {
	_, noFile := os.Stat(from)
	kind, _, _ := strings.Cut(from, ":")
	if noFile == nil || kind == "rdb" || kind == "aof" || strings.HasSuffix(from, ".rdb") || strings.HasSuffix(from, ".aof") {
		return address.Server{}, cli.UsageError("--from: write redis://HOST for a server; only import itself reads rdb:FILE and aof:FILE")
	}
	server, err := address.Parse(from)
	if errors.Is(err, address.ErrPassword) {
		return server, cli.UsageError("--from: other users of this machine can read a password there; use --from-password-file")
	}
	if err != nil {
		return server, cli.UsageError("--from: %v", err)
	}
	return server, nil
}

// dialSource connects to a node of the source, with its settings for TLS. A Redis Cluster names its nodes by their IP
// addresses, while their certificates are often for the host in --from. Such a node may show a certificate for either.
func (i *importer) dialSource(ctx context.Context, addr string) (net.Conn, error) {
	node := i.source
	node.Addr = addr
	host, _, _ := net.SplitHostPort(addr)
	if _, err := netip.ParseAddr(host); err == nil && node.Secure.On {
		node.Secure.SNI, _, _ = net.SplitHostPort(i.source.Addr)
	}
	nc, err := node.Dial(ctx)
	if _, otherName := errors.AsType[x509.HostnameError](err); otherName && cmp.Or(node.Secure.SNI, host) != host {
		node.Secure.SNI = ""
		nc, err = node.Dial(ctx)
	}
	return nc, cmp.Or(errors.Unwrap(err), err) // the outer error speaks of --addr
}

// ImportCommand returns millrace import.
func ImportCommand() *cobra.Command {
	var i importer
	var scan bool
	cmd := i.verb("import", "Copy the data of a Redis server, its files or an export, and with --follow the further writes of the server; exit code 10 if something is left out", func(cmd *cobra.Command, im *migrate.Import) error {
		spool := i.spool
		kind, path, err := fileSource(i.from)
		switch files := kind != ""; {
		case err != nil:
			return err
		case i.follow && (files || scan || i.spool == ""):
			return cli.UsageError("--follow needs a server in --from and a directory in --spool, and excludes --scan")
		case strings.HasPrefix(i.from, fromDirs) && (i.follow || scan):
			return cli.UsageError("--follow and --scan need a server in --from")
		case strings.HasPrefix(i.from, fromDirs):
			return i.withDirs(cmd, im.Load)
		case kind == migrate.KindLines:
			return im.Lines(path)
		case files:
			return im.Files(path, kind == migrate.KindAOF)
		case scan:
			cmd.PrintErrln("--scan cannot follow writes: stop the writers of the source before its last run")
			return i.withSource(cmd, im.Scan)
		case i.Options.DryRun && i.follow && hasFiles(i.spool):
			return cli.UsageError("--dry-run is for an import that has not begun, and %s is not empty: use millrace import verify", i.spool)
		case i.Options.DryRun:
			cmd.PrintErrln("The dry run reads the present keys with SCAN and DUMP. It does not try whether the source accepts a replica.")
		case !i.follow:
			dir, err := os.MkdirTemp(i.spool, "millrace-import-")
			if err != nil {
				return err
			}
			defer func() { _ = os.RemoveAll(dir) }()
			spool = dir
		}
		return i.withSource(cmd, func(r migrate.Redis) error { return im.Replicate(r, spool, i.follow) })
	})
	cmd.Flags().BoolVar(&i.follow, "follow", false, "apply the source's further writes until millrace import cutover; after an interruption it goes on")
	cmd.Flags().StringVar(&i.spool, "spool", "", "`directory` for the snapshot and the commands that wait")
	cmd.Flags().BoolVar(&scan, "scan", false, "use SCAN and DUMP, for a server that refuses replicas")
	cmd.Flags().BoolVar(&i.Strict, "strict", false, "end at the first key or command that Millrace cannot take")
	cmd.Flags().BoolVar(&i.Options.DryRun, "dry-run", false, "count the keys that would be copied, replaced, refused or left out, and change nothing on either side")
	cmd.AddCommand(importVerifyCommand(), importCutOverCommand())
	return cmd
}

func importVerifyCommand() *cobra.Command {
	var i importer
	cmd := i.verb("verify", "Compare the values, groups and pending entries of the source and the cluster; exit code 12 if it differs", func(cmd *cobra.Command, im *migrate.Import) error {
		if strings.HasPrefix(i.from, fromDirs) {
			return i.withDirs(cmd, im.VerifyValues)
		}
		switch kind, path, err := fileSource(i.from); {
		case err != nil:
			return err
		case kind == migrate.KindLines:
			return im.VerifyLines(path)
		case kind != "":
			return cli.UsageError("verify does not read the files of Redis: load them into a Redis, and name that in --from")
		}
		return i.withSource(cmd, im.Verify)
	})
	return cmd
}

func importCutOverCommand() *cobra.Command {
	var i importer
	var o migrate.CutOver
	cmd := i.verb("cutover", "End an import that follows, once both sides are equal and nobody writes to the source", func(cmd *cobra.Command, im *migrate.Import) error {
		if o.Spool == "" {
			return cli.UsageError("--spool is required")
		}
		return i.withSource(cmd, func(r migrate.Redis) error {
			result, err := im.CutOver(r, o)
			defer printWayBack(cmd, result.Closed)
			if err != nil {
				return err
			}
			left := time.Until(result.PausedUntil)
			cmd.PrintErrf("The import has ended, after %v without writes. Point your clients to %s.\n", (o.Pause - left).Round(time.Millisecond), i.Addr)
			if o.LeaveOpen {
				cmd.PrintErrf("Redis takes writes again in %v, and they do not reach Millrace.\n", max(left, 0).Round(time.Second))
			}
			return nil
		})
	})
	cmd.Flags().StringVar(&o.Spool, "spool", "", "`directory` of the import")
	cmd.Flags().DurationVar(&o.Pause, "pause-source", 0, "longest `time` for which the source holds writes back while both sides are compared; without it, stop the writers before")
	cmd.Flags().BoolVar(&o.LeaveOpen, "leave-source-open", false, "let the source take writes again after --pause-source, for other applications that use it; those writes do not reach Millrace")
	cmd.Flags().BoolVar(&o.Deep, "deep", false, "compare all entries too, which makes the pause longer")
	cmd.Flags().BoolVar(&o.AllowLeftOut, "allow-left-out", false, "go on although keys are missing that Millrace cannot store, or that are in a database without a place in the cluster")
	return cmd
}

// printWayBack names the masters that a cut-over has closed, each with the command that opens it.
func printWayBack(cmd *cobra.Command, closed []migrate.ClosedMaster) {
	for _, m := range closed {
		cmd.PrintErrf("Redis at %s takes no more writes, unless it is restarted. To go back to it, send it %s.\n", m.Addr, m.WayBack)
	}
}
