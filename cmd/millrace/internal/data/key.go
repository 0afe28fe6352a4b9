package data

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/admin/figures"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/columns"
	"millrace/internal/lang/glob"
	"millrace/transfer/keyscan"
)

// The verbs of this file find and delete the keys that fill a disk, whatever their types.

// KeyCommand returns millrace key.
func KeyCommand() *cobra.Command {
	return cli.Noun("key", "Find the largest keys of any type, and delete keys", keyListCommand(), keyDeleteCommand())
}

func keyListCommand() *cobra.Command {
	var o cli.Operator
	count := 0
	list := o.Lasting("list [PATTERN]", "Show the largest keys of all types and databases, with estimates of their sizes", func(in *cli.Invocation) error {
		if count < 1 || count > figures.MaxKeySizes {
			return cli.UsageError("--count is a number from 1 to %d", figures.MaxKeySizes)
		}
		db, err := namedDatabase(&o, in.Cmd)
		if err != nil {
			return err
		}
		sizes, err := readKeySizes(in.Conn, cli.Optional(in.Args, 0), db)
		if err != nil && len(sizes.Rows) == 0 {
			return err
		}
		sizes.Rows = sizes.Rows[:min(count, len(sizes.Rows))]
		errPrint := printKeySizes(&o, in, sizes)
		if err != nil {
			in.Cmd.PrintErrln("The list is partial, because the search ended early. --timeout gives it more time, and --db or a pattern less to do.")
		}
		return cmp.Or(errPrint, err, cli.Incomplete(figures.MissingKeys(sizes.Missing)))
	})
	list.Flags().IntVar(&count, "count", 20, "`number` of rows, at most 100")
	list.Flags().String("db", "", "`number` of a database; without it, the one in --addr, or else all")
	return list
}

// readKeySizes follows the cursor of MILLRACE KEYSIZES to its end. With an error, it returns the keys that it has found.
func readKeySizes(c *admin.Conn, pattern, db string) (admin.KeySizes, error) {
	var ranking figures.KeyRanking
	for cursor := "0"; ; {
		step, err := c.KeySizes(cursor, pattern, db)
		if err != nil {
			return ranking.Result(), err
		}
		ranking.Merge(step)
		if cursor = step.Cursor; cursor == "0" {
			return ranking.Result(), nil
		}
	}
}

// printKeySizes writes the keys. For people it adds the totals, which show where many small keys take the room.
func printKeySizes(o *cli.Operator, in *cli.Invocation, sizes admin.KeySizes) error {
	err := cli.PrintRows(o, in.Out, sizes.Rows, columns.Of[admin.KeySize]{Head: "#DB,TYPE,#SIZE (ESTIMATE),KEY", Row: func(k admin.KeySize) []any {
		return []any{k.DB, k.Type, admin.Size(k.Bytes), k.Key}
	}})
	if err != nil || !o.ForPeople() || len(sizes.Rows) == 0 {
		return err
	}
	fmt.Fprintln(in.Out)
	err = cli.PrintRows(o, in.Out, sizes.Totals, columns.Of[admin.KeyTotal]{Head: "#DB,TYPE,#TOTAL (ESTIMATE),#KEYS", Row: func(t admin.KeyTotal) []any {
		return []any{t.DB, t.Type, admin.Size(t.Bytes), t.Keys}
	}})
	in.Cmd.PrintErrln("Sizes are those of one copy before compression. millrace key delete KEY --db DB deletes a key, and --match PATTERN in place of KEY deletes many.")
	return err
}

func keyDeleteCommand() *cobra.Command {
	var o cli.Operator
	pattern := ""
	cmd := o.Lasting("delete [KEY]", "Delete a key of any type, or all keys that match a pattern; this works on a nearly full disk", func(in *cli.Invocation) error {
		if (len(in.Args) == 0) == (pattern == "") {
			return cli.UsageError("name either a KEY or --match PATTERN")
		}
		db, err := selectDatabase(&o, in)
		if err != nil {
			return err
		}
		if pattern != "" {
			return deleteMatches(&o, in, db, pattern)
		}
		return deleteKey(&o, in, db, in.Args[0])
	})
	cmd.Flags().String("db", "", "`number` of the database; without it, the one in --addr, or else the node's default")
	cmd.Flags().StringVar(&pattern, "match", "", "delete all keys of the database that match this `pattern`, such as 'cache:*'")
	return o.Endless(o.DryRunFlag(cmd))
}

func deleteKey(o *cli.Operator, in *cli.Invocation, db int, key string) error {
	reply, err := in.Do("TYPE", key)
	if err != nil {
		return err
	}
	kind := admin.Plain(reply)
	plan := admin.Plan{Words: []string{"DEL", key}, Effect: fmt.Sprintf("Deletes the %s %v in database %d.", kind, admin.Text(key), db)}
	switch kind {
	case "none":
		return fmt.Errorf("database %d has no key %v; --db names another database, and millrace key list -o wide shows long names whole", db, admin.Text(key))
	case "stream":
		if plan, err = in.PlanDelete(key); err != nil {
			return err
		}
	}
	return o.CarryOut(in, plan, true, func() (string, error) {
		reply, err := in.Change(plan.Words...)
		return admin.Plain(reply), err
	})
}

// deleteMatches counts the keys that match, asks, and deletes those that match by then.
func deleteMatches(o *cli.Operator, in *cli.Invocation, db int, pattern string) error {
	eachMatch := scanMatches
	switch oneNode, err := keyscan.SeesOneNode(in.Do); {
	case admin.Refused(err, "NOPERM"):
		in.Cmd.PrintErrln("warning: this user may not read keyspace-scope; if that is node, only the keys of the shards that this node leads are found")
	case err != nil:
		return err
	case oneNode:
		eachMatch = slotMatches
	}
	var found int64
	err := eachMatch(in.Conn, pattern, func(keys []string) error {
		found += int64(len(keys))
		return nil
	})
	if err != nil {
		return err
	}
	if found == 0 {
		return fmt.Errorf("no key of database %d matches %v", db, admin.Text(pattern))
	}
	effect := fmt.Sprintf("Deletes each key of database %d that this scan finds: at this moment %s.", db, admin.Counted(found, "key"))
	return o.CarryOut(in, admin.Plan{Words: []string{"SCAN", "0", "MATCH", pattern}, Effect: effect}, true, func() (string, error) {
		var deleted deletions
		err := eachMatch(in.Conn, pattern, func(keys []string) error {
			return deleted.add(in.Conn, func() (int64, error) { return deleteEach(in.Conn, keys) })
		})
		if err != nil {
			err = fmt.Errorf("stopped after at least %s: %w", admin.Counted(deleted.count, "deleted key"), err)
		}
		return deleted.String(), err
	})
}

// slotMatches is scanMatches for a connection whose SCAN covers only one node.
func slotMatches(c *admin.Conn, pattern string, f func(keys []string) error) error {
	match := func(key string) bool { return glob.Match([]byte(pattern), []byte(key)) }
	return keyscan.BySlots(c.PipelineAgain, match, func(keys []string) error {
		for some := range slices.Chunk(keys, 1000) { // a pipeline must have small replies
			if err := f(some); err != nil {
				return err
			}
		}
		return nil
	})
}

// scanMatches calls f with the keys that each step of a SCAN finds.
func scanMatches(c *admin.Conn, pattern string, f func(keys []string) error) error {
	for cursor := "0"; ; {
		reply, err := c.Do("SCAN", cursor, "MATCH", pattern, "COUNT", "1000")
		if err != nil {
			return err
		}
		if len(reply.Elems) != 2 {
			return errors.New("the reply to SCAN has no cursor")
		}
		var keys []string
		for _, key := range reply.Elems[1].Elems {
			keys = append(keys, string(key.Str))
		}
		if err := f(keys); err != nil {
			return err
		}
		if cursor = admin.Plain(reply.Elems[0]); cursor == "0" {
			return nil
		}
	}
}

// deleteEach sends a DEL for each key, so that a refused key does not keep the others. It returns the first refusal.
func deleteEach(c *admin.Conn, keys []string) (deleted int64, err error) {
	commands := make([][]string, len(keys))
	for i, key := range keys {
		commands[i] = []string{"DEL", key}
	}
	replies, err := c.PipelineAgain(commands...)
	for i, reply := range replies {
		if deleted += reply.Int; reply.IsErr() && err == nil {
			err = fmt.Errorf("%v: %w", admin.Text(keys[i]), admin.Refusal(reply.Str))
		}
	}
	return deleted, err
}
