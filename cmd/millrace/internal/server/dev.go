package server

import (
	"context"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/dev"
	"millrace/internal/base/input"
	"millrace/node"
	"millrace/node/preflight"
)

// defaultDevPort is the client port of the first node.
const defaultDevPort = 7379

// DevCommand returns millrace dev. waitHealthy polls the status at an HTTP address; see [dev.Config].
func DevCommand(waitHealthy func(ctx context.Context, addr string, reason error) (admin.Status, error)) *cobra.Command {
	o := dev.Config{Connect: func(addr string) string { return redisCLI(addr, false) }, WaitHealthy: waitHealthy}
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a local cluster of several server processes until Ctrl-C",
		Long: `Run a local cluster of several server processes until Ctrl-C.

A node that ends by itself, or that you kill, is started again after three seconds, unless
its disk is full or broken. The others go on meanwhile.

Ctrl-C stops the nodes in order; a second Ctrl-C kills them.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if o.Nodes < 1 || o.Nodes > dev.MaxNodes {
				return cli.UsageError("-n: %d is not between 1 and %d", o.Nodes, dev.MaxNodes)
			}
			if o.Port != 0 && (o.Port < 1024 || o.Port > 65535-dev.Ports) {
				return cli.UsageError("--port: %d is neither 0 nor between 1024 and %d", o.Port, 65535-dev.Ports)
			}
			budget, err := input.Size(o.Memory)
			if err != nil {
				return cli.UsageError("--memory: %v", err)
			}
			if o.TLS && o.Port == 0 {
				return cli.UsageError("--tls needs a --port")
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
