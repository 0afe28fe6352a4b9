package describe

import (
	"slices"

	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/state/generic"
)

// flagNames are the names of flags, in Redis's order.
var flagNames = []struct {
	flag command.Flags
	name string
}{
	{command.Write, "write"}, {command.ReadOnly, "readonly"}, {command.DenyOOM, "denyoom"}, {command.Admin, "admin"},
	{command.NoScript, "noscript"}, {command.Blocking, "blocking"}, {command.Loading, "loading"}, {command.Stale, "stale"},
	{command.Fast, "fast"}, {command.NoAuth, "no_auth"}, {command.NoMulti, "no_multi"}, {command.MovableKeys, "movablekeys"},
}

// Info is a command's element of COMMAND INFO.
func Info(cmd *command.Command) resp.Value {
	var flags, cats, tips, subs []resp.Value
	cmd = withShardedChannels(cmd)
	if cmd.Group == command.PubSub && slices.Contains(cmd.Categories, "pubsub") {
		flags = append(flags, resp.Simple("pubsub"))
	}
	changesNoData := generic.Publishes(cmd) || cmd.Is(command.ReadOnly)
	for _, f := range flagNames {
		if cmd.Is(f.flag) && (f.flag != command.Write || !changesNoData) {
			flags = append(flags, resp.Simple(f.name))
		}
	}
	for _, cat := range cmd.Categories {
		cats = append(cats, resp.Simple("@"+cat))
	}
	for _, s := range cmd.Subcommands {
		subs = append(subs, Info(s))
	}
	subcommands := resp.Array(subs...)
	if len(subs) == 0 {
		subcommands = resp.Set() // as in Redis
	}
	k := cmd.Keys
	for _, t := range cmd.Tips {
		tips = append(tips, resp.BulkString(t))
	}
	return resp.Array(
		resp.BulkString(cmd.Name), resp.Int(int64(cmd.Arity)), resp.Set(flags...),
		resp.Int(int64(k.First)), resp.Int(int64(k.Last)), resp.Int(int64(k.Step)),
		resp.Set(cats...), resp.Set(tips...), resp.Set(keySpecs(cmd)...), subcommands,
	)
}

// withShardedChannels returns cmd as COMMAND INFO shows it. Cluster clients look for a sharded channel where they look
// for keys. It is no key to anything else, so the table does not have it there.
func withShardedChannels(cmd *command.Command) *command.Command {
	last, ok := map[string]int{"spublish": 1, "ssubscribe": -1, "sunsubscribe": -1}[cmd.Name]
	if !ok {
		return cmd
	}
	shown := *cmd
	shown.Keys = command.Keys{First: 1, Last: last, Step: 1, Access: "not_key"}
	return &shown
}
