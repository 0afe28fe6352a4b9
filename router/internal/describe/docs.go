package describe

import (
	"strings"

	"millrace/internal/protocol/command"
	"millrace/internal/protocol/command/usage"
	"millrace/resp"
)

// Docs is the map of names to documentation.
func Docs(cmds []*command.Command) resp.Value {
	text := resp.BulkString
	var out []resp.Value
	for _, cmd := range cmds {
		fields := []resp.Value{
			text("summary"), text(cmd.Summary), text("since"), text(cmd.Since),
			text("group"), text(cmd.Group), text("complexity"), text(cmd.Complexity),
		}
		if since, better, ok := strings.Cut(cmd.Deprecated, " "); ok {
			fields = append(fields, text("doc_flags"), resp.Set(resp.Simple("deprecated")),
				text("deprecated_since"), text(since), text("replaced_by"), text(better))
		}
		if len(cmd.History) > 0 {
			fields = append(fields, text("history"), history(cmd.History))
		}
		args, err := usage.Parse(cmd.Usage)
		if err != nil {
			panic(err) // a mistake in the table, which TestCommandsPage finds
		}
		if len(args) > 0 {
			keys := keyArgs{specs: len(keySpecs(cmd))}
			fields = append(fields, text("arguments"), arguments(args, &keys))
		}
		if len(cmd.Subcommands) > 0 {
			fields = append(fields, text("subcommands"), Docs(cmd.Subcommands))
		}
		out = append(out, text(cmd.Name), resp.Map(fields...))
	}
	return resp.Map(out...)
}

// history is the set of changes, each with the version that made it.
func history(notes []string) resp.Value {
	var out []resp.Value
	for _, note := range notes {
		version, change, _ := strings.Cut(note, " ")
		out = append(out, resp.Array(resp.BulkString(version), resp.BulkString(change)))
	}
	return resp.Set(out...)
}

// keyArgs counts the keys among the arguments of a command. The key specifications have the
// same order; the last one is also that of all further keys.
type keyArgs struct{ seen, specs int }

// next returns the index of the key specification of the next key.
func (k *keyArgs) next() int {
	k.seen++
	return max(min(k.seen, k.specs)-1, 0)
}

// arguments is a tree of arguments.
func arguments(args []usage.Arg, keys *keyArgs) resp.Value {
	text := resp.BulkString
	var out []resp.Value
	for _, a := range args {
		fields := []resp.Value{text("name"), text(a.Name), text("type"), text(string(a.Type))}
		if a.Type == usage.Key {
			fields = append(fields, text("key_spec_index"), resp.Int(int64(keys.next())))
		}
		if a.HasToken {
			fields = append(fields, text("token"), text(a.Token))
		}
		if flags := argFlags(&a); len(flags) > 0 {
			fields = append(fields, text("flags"), resp.Set(flags...))
		}
		if len(a.Args) > 0 {
			fields = append(fields, text("arguments"), arguments(a.Args, keys))
		}
		out = append(out, resp.Map(fields...))
	}
	return resp.Array(out...)
}

// argFlags are the flags of an argument, in Redis's order.
func argFlags(a *usage.Arg) (out []resp.Value) {
	for _, f := range []struct {
		set  bool
		name string
	}{{a.Optional, "optional"}, {a.Multiple, "multiple"}, {a.MultipleToken, "multiple_token"}} {
		if f.set {
			out = append(out, resp.Simple(f.name))
		}
	}
	return out
}
