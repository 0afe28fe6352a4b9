package data

import (
	"slices"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
)

// filterFlag gives cmd the flag --filter.
func filterFlag(cmd *cobra.Command, filter *string) {
	cmd.Flags().StringVar(filter, "filter", "", "take only the entries that match this `expression` of XREAD FILTER, such as '"+admin.FilterExample+"'; one on which it fails is left out")
}

// checkFilter returns an error if --filter is given, and the node does not take it.
func checkFilter(in *cli.Invocation, filter string) error {
	if !in.Cmd.Flags().Changed("filter") {
		return nil
	}
	if filter == "" { // probably a variable that is not set
		return cli.UsageError("--filter is empty; leave it out to take all entries")
	}
	err := in.CheckFilter(in.Args[0], filter)
	if admin.BadFilter(err) {
		return cli.UsageError("--filter: %v", err)
	}
	return err
}

// lastMatches returns the last n entries up to an ID that match a filter, the oldest first. At cold entries that cannot be read,
// it warns and returns fewer.
func lastMatches(in *cli.Invocation, until, filter string, n int) ([]admin.Entry, error) {
	var found []admin.Entry
	progress := cli.Occasionally()
	defer cli.NewProgress().End()
	for search := in.Search(in.Args[0], until, filter); len(found) < n && !search.Done(); {
		progress("found %d of the last %d matches, back to %s; --from end skips this search", len(found), n, admin.Whereabouts(search.Until))
		entries, err := search.Step()
		if admin.Unreadable(err) {
			cli.NewProgress().End()
			in.Cmd.PrintErrf("warning: the entries up to %s were not searched: %v\n", search.Until, err)
			break
		}
		if err != nil {
			return nil, err
		}
		found = append(found, entries...)
	}
	found = found[:min(len(found), n)]
	slices.Reverse(found)
	return found, nil
}
