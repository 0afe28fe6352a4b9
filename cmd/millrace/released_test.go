package main

import (
	"reflect"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/cluster"
	"millrace/cmd/millrace/internal/data"
	"millrace/cmd/millrace/internal/repair"
	"millrace/cmd/millrace/internal/top"
	"millrace/cmd/millrace/internal/transfer"
	"millrace/internal/bench"
	"millrace/internal/format/timereset"
	"millrace/node"
	"millrace/node/offline"
	"millrace/node/preflight"
	"millrace/test/released"
	"millrace/transfer/migrate"
)

// The flags of the server are also its settings in a file and in the environment.
func TestReleasedFlags(t *testing.T) {
	var today []string
	var visit func(cmd *cobra.Command, path string)
	visit = func(cmd *cobra.Command, path string) {
		cmd.InitDefaultHelpFlag() // so that a command without flags has a line
		cmd.InitDefaultVersionFlag()
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			kind := " value"
			if f.NoOptDefVal != "" {
				kind = " switch"
			}
			if today = append(today, path+" --"+f.Name+kind); f.Shorthand != "" {
				today = append(today, path+" -"+f.Shorthand+kind)
			}
		})
		for _, sub := range cmd.Commands() {
			for _, name := range append([]string{sub.Name()}, sub.Aliases...) {
				visit(sub, strings.TrimPrefix(path+" "+name, "millrace "))
			}
		}
	}
	visit(rootCommand(), "millrace")
	released.Check(t, "flag", today)
}

// outputs has the types that subcommands print with -o json, that MILLRACE and /status answer, and of addresses.json. A list stands as its row.
var outputs = map[string]any{
	"status": admin.Status{}, "bench": bench.Report{}, "doctor-data": offline.Checkup{}, "survey": offline.Survey{}, "plan": offline.RecoveryPlan{}, "addresses": node.Addresses{},
	"stream": admin.Stream{}, "stream-info": admin.StreamInfo{}, "group": admin.Group{}, "group-info": admin.GroupInfo{}, "entry": admin.Entry{},
	"pending": admin.Pending{}, "consumer": admin.Consumer{}, "client": admin.Client{}, "slowlog": admin.Slow{}, "setting": admin.Setting{}, "user": admin.User{},
	"events": admin.Events{}, "history": admin.History{}, "digest": admin.Digest{}, "mirror": admin.Mirror{}, "cluster": cluster.Report{}, "upgrade": node.Upgrade{},
	"secrets": node.NodeSecrets{}, "top": top.Sample{}, "outcome": cli.Outcome{}, "doctor": repair.Finding{}, "context": cli.ContextRow{}, "bundle": repair.Bundle{}, "backup": transfer.BackupRow{},
	"retention": admin.Retention{}, "rule": admin.Rule{}, "retry": admin.Retry{}, "schedule": admin.Scheduled{}, "dlq": admin.DeadGroup{},
	"count": migrate.Count{}, "version": versionReport{}, "rotate": cluster.NodeStep{},
	"tier": admin.Tier{}, "tier-verify": admin.TierReport{}, "move": admin.Move{}, "backups": admin.Backups{}, "queue": admin.Queue{}, "queue-info": data.QueueInfo{},
	"scripts": admin.Scripts{}, "hotkeys": admin.HotKeys{}, "databases": admin.Databases{}, "keysizes": admin.KeySizes{}, "doctor-cluster": preflight.Report{},
	"reset-time": timereset.Report{},
}

func TestReleasedJSON(t *testing.T) {
	var today []string
	for name, v := range outputs {
		today = append(today, released.Fields(name+" ", reflect.TypeOf(v))...)
	}
	released.Check(t, "json", today)
}
