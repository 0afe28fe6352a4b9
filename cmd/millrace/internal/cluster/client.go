package cluster

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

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
	return cli.Noun("client", "Find the busiest clients and users, close a client, or end its blocking call",
		clientListCommand(), clientUsersCommand(),
		byID("kill ID", "Close the connection of a client of the node at --addr", "Closes the connection from %s.", "CLIENT", "KILL", "ID"),
		byID("unblock ID", "End the blocking call of such a client, as if its time was over", "Ends the blocking call from %s, if there is one.", "CLIENT", "UNBLOCK"))
}

// clientOrder is the flag --sort.
type clientOrder struct {
	by      string
	choices []string
}

func (c *clientOrder) addTo(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().StringVar(&c.by, "sort", c.choices[0], "`column` to sort by, the greatest rate or number first: "+strings.Join(c.choices, ", "))
	return cmd
}

// query returns the query for count clients in this order.
func (c *clientOrder) query(count int) (admin.Query, error) {
	if !slices.Contains(c.choices, c.by) {
		return admin.Query{}, cli.UsageError("--sort: %q is not one of %s", c.by, strings.Join(c.choices, ", "))
	}
	return admin.Query{Sort: c.by, Desc: c.by != "name", Count: count}, nil
}

// clientListCommand asks each node itself, so that the list has no bound, and names nodes by the address that client kill needs.
func clientListCommand() *cobra.Command {
	var o cli.Operator
	all, count := false, 0
	order := clientOrder{choices: slices.Concat(admin.ClientSorts, []string{"name"})}
	cmd := o.Command("list", "Show the clients with their commands and bytes, the busiest first", cli.NoArgs, func(ctx context.Context, cmd *cobra.Command, _ []string) error {
		if count < 0 {
			return cli.UsageError("--count is at least 0")
		}
		q, err := order.query(cmp.Or(count, math.MaxInt))
		if err != nil {
			return err
		}
		l := admin.ClientList{Rows: []admin.Client{}}
		err = o.EachNode(ctx, all, func(addr string, c *admin.Conn) error {
			own, err := c.LocalClients()
			if err == nil && own.Refusal != nil {
				cmd.PrintErrf("The rates of %s are unknown: %s\n", addr, own.Refusal)
			}
			for _, client := range own.Rows {
				client.Node = addr
				l.Rows = append(l.Rows, client)
			}
			return err
		})
		total := len(l.Rows)
		if err != nil && total == 0 {
			return err
		}
		l.Page(q)
		err = cmp.Or(cli.PrintRows(&o, cmd.OutOrStdout(), l.Rows, columns.Clients), err)
		if len(l.Rows) < total {
			cmd.PrintErrf("%d of %s rows; --count shows more\n", len(l.Rows), admin.Number(int64(total)))
		}
		if o.ForPeople() {
			cmd.PrintErrln("millrace client users also counts the connections that have closed.")
		}
		return err
	})
	cmd.Flags().BoolVar(&all, "all", false, "of all nodes, instead of the one at --addr")
	cmd.Flags().IntVar(&count, "count", 0, "`number` of rows; 0 shows all")
	return order.addTo(cmd)
}

func clientUsersCommand() *cobra.Command {
	var o cli.Operator
	order := clientOrder{choices: []string{"commands", "in", "out", "name"}}
	return order.addTo(o.WatchFlag(o.Verb("users", "Show the commands and bytes of each user on all nodes, with those of closed connections", func(in *cli.Invocation) error {
		q, err := order.query(0)
		if err != nil {
			return err
		}
		l, err := in.ClusterClients(q)
		if err != nil {
			return err
		}
		if l.Refusal != nil {
			return l.Refusal
		}
		return cmp.Or(cli.PrintRows(&o, in.Out, l.Users, columns.Users), cli.Incomplete(l.Gaps()))
	})))
}
