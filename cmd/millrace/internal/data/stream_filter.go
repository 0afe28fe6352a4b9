package data

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/internal/lang/filter"
)

// filterFlag gives cmd the flag --filter. It keeps every value, so that checkedFilter can refuse a second one.
func filterFlag(cmd *cobra.Command, filters *[]string) {
	cmd.Flags().StringArrayVar(filters, "filter", nil, "take only the entries that match this `expression` of XREAD FILTER, such as '"+admin.FilterExample+"'; one on which it fails is left out")
}

// checkedFilter returns the value of --filter, which is empty without the flag. It fails if the node does not take the filter.
func checkedFilter(in *cli.Invocation, filters []string) (string, error) {
	switch {
	case len(filters) == 0:
		return "", nil
	case len(filters) > 1:
		return "", cli.UsageError("--filter is given more than once; join the conditions with && in one filter")
	case filters[0] == "": // probably a variable that is not set
		return "", cli.UsageError("--filter is empty; leave it out to take all entries")
	}
	err := in.CheckFilter(in.Args[0], filters[0])
	if admin.BadFilter(err) {
		return "", cli.UsageError("--filter: %v", err)
	}
	return filters[0], err
}

// trialEntries is the number of entries on which warnIfFailing tries a filter.
const trialEntries = 10

// warnIfFailing tries a filter on the newest entries between two bounds of XRANGE. If none matches, and the filter fails on one or
// lacks a field in all, it says so, because the nodes pass over such entries silently. A user who may not ask gets no warning.
func warnIfFailing(in *cli.Invocation, expression, from, to string) {
	f, err := filter.Compile(expression)
	if err != nil {
		return // the node has taken it, so it is of another version
	}
	tried, lacking := 0, 0
	var failed []string
	for e, err := range in.Walk(in.Args[0], to, from, trialEntries, true) {
		if err != nil {
			break
		}
		matches, err := decide(f, &e)
		switch {
		case matches:
			return
		case errors.Is(err, filter.ErrNoField):
			lacking++
		case err != nil:
			failed = append(failed, e.ID)
		}
		if tried++; tried == trialEntries {
			break
		}
	}
	sample := admin.Counted(int64(tried), "entry")
	switch {
	case len(failed) > 0:
		in.Cmd.PrintErrf("warning: the filter fails on %d of the last %s, such as %s, because it cannot use a value; "+
			"such entries are left out. For example, int() fails on 1.50, which needs double()\n", len(failed), sample, failed[0])
	case tried > 0 && lacking == tried:
		in.Cmd.PrintErrf("warning: the filter names a field that is missing in the last %s; such entries are left out\n", sample)
	}
}

// decide applies a filter to an entry, as a node does.
func decide(f *filter.Filter, e *admin.Entry) (bool, error) {
	ms, _, _ := strings.Cut(e.ID, "-")
	idMS, _ := strconv.ParseInt(ms, 10, 64) // an ID beyond int64 gives the greatest one
	matches, _, err := f.Decide(idMS, func(yield func(name, value []byte) bool) {
		for _, field := range e.Fields {
			if !yield([]byte(field[0]), []byte(field[1])) {
				return
			}
		}
	})
	return matches, err
}

// lastMatches returns the last n entries up to an ID that match a filter, the oldest first. At cold entries that cannot be read,
// it warns and returns fewer.
func lastMatches(in *cli.Invocation, until, expression string, n int) ([]admin.Entry, error) {
	var found []admin.Entry
	progress := cli.Occasionally()
	defer cli.NewProgress().End()
	for search := in.Search(in.Args[0], until, expression); len(found) < n && !search.Done(); {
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
