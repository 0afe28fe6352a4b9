package main

import (
	"context"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/dev"
	"millrace/internal/base/input"
	"millrace/node"
	"millrace/node/preflight"
)

// defaultDevPort is the client port of the first node.
const defaultDevPort = 7379

func devCommand() *cobra.Command {
	o := dev.Config{Connect: func(addr string) string { return redisCLI(addr, false) }, WaitHealthy: waitHealthyAt}
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a local cluster of several server processes until Ctrl-C",
		Long: `Run a local cluster of several server processes until Ctrl-C.

A node that ends by itself, or that you kill, is started again after three seconds, unless
its disk is full or broken. The others go on meanwhile.

Ctrl-C stops the nodes in order; a second Ctrl-C kills them.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if o.Nodes < 1 || o.Nodes > dev.MaxNodes {
				return usageError("-n: %d is not between 1 and %d", o.Nodes, dev.MaxNodes)
			}
			if o.Port != 0 && (o.Port < 1024 || o.Port > 65535-dev.Ports) {
				return usageError("--port: %d is neither 0 nor between 1024 and %d", o.Port, 65535-dev.Ports)
			}
			budget, err := input.Size(o.Memory)
			if err != nil {
				return usageError("--memory: %v", err)
			}
			if o.TLS && o.Port == 0 {
				return usageError("--tls needs a --port")
			}
			if f := preflight.Memory(o.Nodes, budget); !f.OK { // a node knows only its own budget, and logs to a file
				cmd.PrintErrf("warning: %s; %s\n", f.Detail, f.Remedy)
			}
			return dev.Run(cmd.Context(), o, cmd.OutOrStdout())
		},
	}
	cmd.Flags().IntVarP(&o.Nodes, "nodes", "n", 3, "`number` of nodes, 1 to 9")
	cmd.Flags().IntVar(&o.Shards, "shards", node.DefaultShards, "`number` of shards")
	cmd.Flags().IntVar(&o.Port, "port", defaultDevPort, "client `port` of the first node; HTTP is 10 above it, the nodes' own ports 20 and 30; 0 lets the system choose")
	cmd.Flags().StringVar(&o.Dir, "dir", "", "`directory` to keep the data in (default: a temporary directory that is removed at the end)")
	cmd.Flags().StringVar(&o.Memory, "memory", "512MiB", "memory budget of each node, a `size` such as 512MiB")
	cmd.Flags().StringVar(&o.Tier, "tier", "", "`bucket` for tiered storage: a directory, or s3://BUCKET/PREFIX")
	cmd.Flags().BoolVar(&o.TLS, "tls", false, "also serve clients with TLS, 40 above their port, with certificates that are made for this cluster")
	return cmd
}

// waitHealthyAt polls the status at an HTTP address until the cluster is healthy. It reports reason until the first answer.
func waitHealthyAt(ctx context.Context, addr string, reason error) (admin.Status, error) {
	from, err := newHTTPClient(addr, &clientTLS{})
	if err != nil {
		return admin.Status{}, err
	}
	return waitHealthy(ctx, from, admin.Status{}, reason)
}
