package observe

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/admin/figures"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/columns"
)

// The verbs of this file say which scripts, keys and databases use the cluster most.

// ScriptCommand returns millrace script.
func ScriptCommand() *cobra.Command {
	var o cli.Operator
	count := 0
	list := o.Verb("list", "Show calls, cost and refusals of each script since the nodes started, the greatest cost first", func(in *cli.Invocation) error {
		if count < 1 {
			return cli.UsageError("--count is at least 1")
		}
		scripts, err := figures.ReadScripts(in.Conn)
		if err != nil {
			return err
		}
		rows := scripts.Rows[:min(count, len(scripts.Rows))]
		err = cli.PrintRows(&o, in.Out, rows, scriptColumns(o.Output == "wide"))
		if len(rows) < len(scripts.Rows) {
			in.Cmd.PrintErrf("%d of %s rows; --count shows more\n", len(rows), admin.Number(int64(len(scripts.Rows))))
		}
		if others := scripts.Others(); others != "" {
			in.Cmd.PrintErrln(others)
		}
		in.Cmd.PrintErrln(scripts.Since())
		return cmp.Or(err, cli.Incomplete(figures.MissingNodes(scripts.Missing)))
	})
	list.Flags().IntVar(&count, "count", 50, "`number` of rows, at most 1000")
	return cli.Noun("script", "Find the Lua scripts that cost most, or that are refused", list)
}

// scriptColumns shortens the SHA-1, unless the table is wide.
func scriptColumns(wide bool) columns.Of[admin.Script] {
	return columns.Of[admin.Script]{Head: "SHA,#CALLS,#COST,#TIME,#OVERBUDGET,#ERRORS,SCRIPT", Row: func(s admin.Script) []any {
		if !wide {
			s.SHA = fmt.Sprintf("%.8s", s.SHA)
		}
		return []any{s.SHA, s.Calls, s.Cost, admin.Seconds(s.Seconds), s.OverBudget, s.Errors, cli.UnlessEmpty(s.Excerpt)}
	}}
}

// HotKeysCommand returns millrace hotkeys.
func HotKeysCommand() *cobra.Command {
	var o cli.Operator
	return o.WatchFlag(o.Verb("hotkeys", "Show the keys with the most calls in the last minute, from samples", func(in *cli.Invocation) error {
		hot, err := in.HotKeys()
		if err != nil {
			return err
		}
		return cmp.Or(cli.PrintRows(&o, in.Out, hot.Rows, columns.Of[admin.HotKey]{Head: "#DB,KEY,#CALLS/S,#SLOT,#SHARD", Row: func(k admin.HotKey) []any {
			return []any{k.DB, figures.HotKeyName(&k), admin.Rate(k.Rate), k.Slot, k.Shard}
		}}), cli.Incomplete(figures.MissingNodes(hot.Missing)))
	}))
}

// DatabaseCommand returns millrace database.
func DatabaseCommand() *cobra.Command {
	var o cli.Operator
	list := o.Verb("list", "Show the keys of each database, and an estimate of one copy's bytes on disk", func(in *cli.Invocation) error {
		dbs, err := in.Databases()
		if err != nil {
			return err
		}
		return cmp.Or(cli.PrintRows(&o, in.Out, dbs.Rows, columns.Of[admin.Database]{Head: "#DB,#KEYS,#ON DISK (ESTIMATE)", Row: func(d admin.Database) []any {
			return []any{d.DB, d.Keys, figures.DatabaseSize(&d)}
		}}), cli.Incomplete(figures.MissingShards(dbs.Missing)))
	})
	return cli.Noun("database", "Find the databases that take most space", list)
}
