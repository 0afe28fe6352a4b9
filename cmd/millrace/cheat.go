package main

import (
	"fmt"

	"github.com/spf13/cobra"
)

const cheatSheet = `# Name a cluster once
millrace context add prod --addr node1:6379,node2:6379 --password-file password

# Is it well?
millrace status
millrace top
millrace events
millrace doctor

# Which streams are large, and which groups behind?
millrace stream list --sort bytes --count 10
millrace group list --sort lag --watch
millrace group lag orders billing --max 1000

# Write and read
millrace stream add orders item=7 total=12.50
millrace stream tail orders --from 15m -f '%i:%{total}\n'

# Deliver the last hour again, or the entries that failed
millrace group reset orders billing --to 1h --dry-run
millrace dlq peek orders billing
millrace dlq replay orders billing

# Restart a node
millrace node drain self --addr node1:6379
millrace node undrain self --addr node1:6379

# Before you report a fault
millrace verify
millrace debug bundle report.zip
`

func cheatCommand() *cobra.Command {
	return &cobra.Command{Use: "cheat", Short: "Show examples for everyday work", Run: func(cmd *cobra.Command, _ []string) {
		fmt.Fprint(cmd.OutOrStdout(), cheatSheet)
	}}
}
