package cluster

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
)

// tierWarningTimeout limits the questions for a warning. A node answers MILLRACE TIERING within four seconds.
const tierWarningTimeout = 5 * time.Second

// warnOfMissingTier warns of each node that is to get replicas and lacks the cluster's bucket. targets returns
// their names, and is called only if some node lacks it.
//
// It never stops the command, and is silent if the cluster does not tell: the move loses nothing, and status reports such a node too.
func warnOfMissingTier(ctx context.Context, o *cli.Operator, cmd *cobra.Command, targets func(*admin.Conn) []string) {
	most := tierWarningTimeout
	if o.Timeout > 0 {
		most = min(most, o.Timeout/2) // the command itself needs the rest
	}
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	c, err := o.Connect(ctx)
	if err != nil {
		return
	}
	defer c.Close()
	lacking := nodesWithoutTier(c)
	var st admin.Status
	if len(lacking) == 0 || c.Operate(&st, "STATUS") != nil {
		return
	}
	names := targets(c)
	for _, n := range st.Nodes {
		named := slices.ContainsFunc(names, func(name string) bool { return isCalled(&n, name, st.NodeID) })
		if named && slices.Contains(lacking, n.ID) {
			cmd.PrintErrf("warning: node %.8s was started without --tier. In the shards that it leads, reads of cold entries fail and nothing is uploaded. "+
				"Restart it with the --tier of the other nodes.\n", n.ID)
		}
	}
}

// nodesWithoutTier returns the IDs of the nodes without a bucket, if others have one or there are cold entries.
func nodesWithoutTier(c *admin.Conn) (ids []string) {
	t, err := c.Tier()
	if err != nil {
		return nil
	}
	for _, n := range t.Nodes {
		if n.Bucket == "" {
			ids = append(ids, n.Node)
		}
	}
	if len(ids) == len(t.Nodes) && t.ColdSegments == 0 {
		return nil
	}
	return ids
}

// isCalled reports whether the argument NODE of a command stands for n. self is the ID of the node that gets the command.
func isCalled(n *admin.NodeStatus, name, self string) bool {
	if strings.EqualFold(name, "self") {
		return n.ID == self
	}
	return name != "" && (strings.HasPrefix(n.ID, strings.ToLower(name)) || name == n.ClientAddr || name == n.ClientTLSAddr)
}

// onlyTarget is the targets of a command that names one.
func onlyTarget(name string) func(*admin.Conn) []string {
	return func(*admin.Conn) []string { return []string{name} }
}

// targetsOfLeave is the targets of a decommission with these words after the action.
func targetsOfLeave(words []string) func(*admin.Conn) []string {
	return func(c *admin.Conn) (ids []string) {
		var moves []admin.Move
		if c.Operate(&moves, append([]string{"NODE", "CANLEAVE"}, words...)...) != nil {
			return nil // the decommission itself says why
		}
		for _, m := range moves {
			if m.Shard != 0 {
				ids = append(ids, m.To)
			}
		}
		return ids
	}
}
