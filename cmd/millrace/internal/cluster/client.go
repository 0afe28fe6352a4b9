package cluster

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/columns"
)

// ClientCommand returns millrace client.
func ClientCommand() *cobra.Command {
	var o cli.Operator
	byID := func(use, short, effect string, words ...string) *cobra.Command {
		return o.Change(use, short, false, func(in *cli.Invocation) (admin.Plan, error) {
			clients, err := in.Clients()
			i := slices.IndexFunc(clients, func(c admin.Client) bool { return fmt.Sprint(c.ID) == in.Args[0] })
			if i < 0 {
				return admin.Plan{}, cmp.Or(err, fmt.Errorf("the node at --addr has no client %s", in.Args[0]))
			}
			return admin.Plan{Words: append(words, in.Args[0]), Effect: fmt.Sprintf(effect, clients[i].Addr)}, nil
		})
	}
	return cli.Noun("client", "List the clients of a node, close one, or end its blocking call",
		cli.PerNode("list", "Show the clients", columns.Clients, func(c *admin.Client) *string { return &c.Node },
			func(c *admin.Conn, _ []string) ([]admin.Client, error) { return c.Clients() }),
		byID("kill ID", "Close the connection of a client of the node at --addr", "Closes the connection from %s.", "CLIENT", "KILL", "ID"),
		byID("unblock ID", "End the blocking call of such a client, as if its time was over", "Ends the blocking call from %s, if there is one.", "CLIENT", "UNBLOCK"))
}
