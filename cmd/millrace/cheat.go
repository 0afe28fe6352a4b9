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

# Which users, clients, scripts, keys and databases load it?
millrace client users
millrace client list --all --sort in --count 10
millrace script list
millrace hotkeys
millrace database list

# Which keys fill the disk?
millrace key list
millrace key delete --match 'cache:*' --db 2 --dry-run

# Which streams are large, and which groups behind?
millrace stream list --sort bytes --count 10
millrace group list --sort state --watch
millrace group lag orders billing --max 1000

# Which jobs wait, and what is the oldest one?
millrace queue list --sort age
millrace queue info celery --db 1

# Write and read
millrace stream add orders item=7 total=12.50
millrace stream tail orders --from 15m -f '%i:%{total}\n'

# Spread a stream over the cluster, and keep each customer's entries in order
millrace stream create payments --partitions 12 --by customer
millrace group create payments billing --ordered customer
millrace stream scale payments 24

# Delete old entries
millrace retention set orders --max-age 30d --max-size 10GiB --dry-run
millrace retention rule set 'log:*' --max-age 7d
millrace retention show orders

# Keep two years, and all but the newest entries in a bucket (the nodes need --tier)
millrace retention set orders --max-age 730d --local-size 256MiB
millrace tier status

# Retry entries that fail, and put them aside after five tries
millrace retry set orders billing --ack-timeout 30s --backoff 1s,5s,1m --max-deliveries 5 --dead-letter '{orders}:dead'
millrace retry show orders billing

# Add an entry later, or again and again
millrace schedule add jobs task=remind --in 10m
millrace schedule add jobs task=report --name report --cron '0 6 * * MON-FRI' --tz Europe/Berlin
millrace schedule list jobs

# Deliver the last hour again, or the entries that failed
millrace group reset orders billing --to 1h --dry-run
millrace dlq list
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
