package main

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/admin/figures"
	"millrace/cmd/millrace/internal/columns"
)

// The verbs of this file say which scripts, keys and databases use the cluster most.

func scriptCommand() *cobra.Command {
	var o operator
	count := 0
	list := o.verb("list", "Show calls, cost and refusals of each script since the nodes started, the greatest cost first", func(in *invocation) error {
		if count < 1 {
			return usageError("--count is at least 1")
		}
		scripts, err := figures.ReadScripts(in.Conn)
		if err != nil {
			return err
		}
		rows := scripts.Rows[:min(count, len(scripts.Rows))]
		err = printRows(&o, in.out, rows, scriptColumns(o.output == "wide"))
		if len(rows) < len(scripts.Rows) {
			in.cmd.PrintErrf("%d of %s rows; --count shows more\n", len(rows), admin.Number(int64(len(scripts.Rows))))
		}
		if others := scripts.Others(); others != "" {
			in.cmd.PrintErrln(others)
		}
		in.cmd.PrintErrln(scripts.Since())
		return cmp.Or(err, incomplete(figures.MissingNodes(scripts.Missing)))
	})
	list.Flags().IntVar(&count, "count", 50, "`number` of rows, at most 1000")
	return group("script", "Find the Lua scripts that cost most, or that are refused", list)
}

// scriptColumns shortens the SHA-1, unless the table is wide.
func scriptColumns(wide bool) columns.Of[admin.Script] {
	return columns.Of[admin.Script]{Head: "SHA,#CALLS,#COST,#TIME,#OVERBUDGET,#ERRORS,SCRIPT", Row: func(s admin.Script) []any {
		if !wide {
			s.SHA = fmt.Sprintf("%.8s", s.SHA)
		}
		return []any{s.SHA, s.Calls, s.Cost, admin.Seconds(s.Seconds), s.OverBudget, s.Errors, unlessEmpty(s.Excerpt)}
	}}
}

func hotKeysCommand() *cobra.Command {
	var o operator
	return o.watchFlag(o.verb("hotkeys", "Show the keys with the most calls in the last minute, from samples", func(in *invocation) error {
		hot, err := in.HotKeys()
		if err != nil {
			return err
		}
		return cmp.Or(printRows(&o, in.out, hot.Rows, columns.Of[admin.HotKey]{Head: "#DB,KEY,#CALLS/S,#SLOT,#SHARD", Row: func(k admin.HotKey) []any {
			return []any{k.DB, figures.HotKeyName(&k), admin.Rate(k.Rate), k.Slot, k.Shard}
		}}), incomplete(figures.MissingNodes(hot.Missing)))
	}))
}

func databaseCommand() *cobra.Command {
	var o operator
	list := o.verb("list", "Show the keys of each database, and an estimate of one copy's bytes on disk", func(in *invocation) error {
		dbs, err := in.Databases()
		if err != nil {
			return err
		}
		return cmp.Or(printRows(&o, in.out, dbs.Rows, columns.Of[admin.Database]{Head: "#DB,#KEYS,#ON DISK (ESTIMATE)", Row: func(d admin.Database) []any {
			return []any{d.DB, d.Keys, figures.DatabaseSize(&d)}
		}}), incomplete(figures.MissingShards(dbs.Missing)))
	})
	return group("database", "Find the databases that take most space", list)
}
