package cli

import (
	"cmp"
	"io"
	"maps"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"millrace/cmd/millrace/internal/columns"
)

// ContextRow is a row of context list.
type ContextRow struct {
	Name    string            `json:"name"`
	Current bool              `json:"current"`
	Flags   map[string]string `json:"flags"`
}

// ContextCommand returns millrace context.
func ContextCommand() *cobra.Command {
	var o Operator
	verb := func(use, short string, edit func(c *contexts, fs *pflag.FlagSet, name string) error) *cobra.Command {
		cmd := &cobra.Command{Use: use, Short: short, Args: ArgsOfUse, RunE: func(cmd *cobra.Command, args []string) error {
			if edit != nil {
				unlock, err := lockContexts()
				if err != nil {
					return err
				}
				defer unlock()
			}
			c, err := loadContexts()
			if err == nil && edit != nil {
				if err = edit(c, cmd.Flags(), args[0]); err == nil {
					err = c.save()
				}
			}
			if err != nil {
				return err
			}
			return c.print(&o, cmd.OutOrStdout())
		}}
		o.Flags(cmd.Flags())
		return cmd
	}
	list := verb("list", "Show the contexts", nil)
	list.Aliases = []string{"ls"}
	return Noun("context", "Save the address, user and files of a cluster under a name", list,
		verb("add NAME", "Save the given flags; the first context becomes the current one", func(c *contexts, fs *pflag.FlagSet, name string) error {
			return cmp.Or(c.add(fs, name), o.CheckAddr())
		}),
		verb("use NAME", "Use a context whenever neither --context nor --addr is given", func(c *contexts, _ *pflag.FlagSet, name string) error {
			c.Current = name
			return c.check(name)
		}),
		verb("delete NAME", "Forget a context", func(c *contexts, _ *pflag.FlagSet, name string) error {
			err := c.check(name)
			delete(c.Flags, name)
			if c.Current == name {
				c.Current = ""
			}
			return err
		}))
}

func (c *contexts) add(fs *pflag.FlagSet, name string) (err error) {
	if c.Flags[name] != nil {
		return UsageError("the context %q exists: delete it first", name)
	}
	flags := map[string]string{}
	for _, flag := range savedFlags {
		if !fs.Changed(flag) {
			continue
		}
		if flags[flag] = fs.Lookup(flag).Value.String(); slices.Contains(fileFlags, flag) {
			if flags[flag], err = filepath.Abs(flags[flag]); err != nil {
				return err
			}
		}
	}
	c.Flags[name], c.Current = flags, cmp.Or(c.Current, name)
	return nil
}

func (c *contexts) print(o *Operator, w io.Writer) error {
	rows := []ContextRow{}
	for _, name := range slices.Sorted(maps.Keys(c.Flags)) {
		rows = append(rows, ContextRow{name, name == c.Current, c.Flags[name]})
	}
	return PrintRows(o, w, rows, columns.Of[ContextRow]{Head: "CONTEXT,CURRENT,ADDRESS,USER", Row: func(r ContextRow) []any {
		return []any{r.Name, r.Current, r.Flags["addr"], r.Flags["user"]}
	}})
}
