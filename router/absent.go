package router

import (
	"slices"
	"strings"

	"millrace/internal/protocol/command"
)

// absentCommands are commands of Redis that Millrace lacks, with the reason.
type absentCommands struct{ names, why string }

// absentData are those of them that work on data types which Millrace has.
var absentData = []absentCommands{
	{"SINTERCARD", "Millrace lacks it; use SINTER or SINTERSTORE"},
	{"SMOVE", "Millrace lacks it; use SREM and SADD in a MULTI"},
	{"ZUNION ZINTER ZDIFF ZDIFFSTORE ZINTERCARD ZRANGESTORE", "Millrace lacks it; use ZUNIONSTORE, ZINTERSTORE, ZRANGE or ZMSCORE"},
	{"SORT SORT_RO", "Millrace sorts only in sorted sets; use one, or sort in the client"},
	{"HEXPIRE HPEXPIRE HEXPIREAT HPEXPIREAT HGETEX HSETEX", "Millrace has no field expiry; use a key with EXPIRE for each field"},
	{"HGETDEL", "Millrace lacks it; use HMGET and HDEL in a MULTI"},
}

// refuseUnknown returns the refusal of a command that is not in the table. It always begins with Redis's text, because
// clients look for that when they probe for a feature.
func refuseUnknown(argv [][]byte) string {
	text := unknownCommand(argv)
	for _, a := range absentData {
		if slices.ContainsFunc(strings.Fields(a.names), func(name string) bool { return command.IsWord(argv[0], name) }) {
			return strings.TrimSuffix(text, " ") + " (" + a.why + ")"
		}
	}
	return text
}
