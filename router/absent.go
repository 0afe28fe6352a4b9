package router

import (
	"slices"
	"strings"

	"millrace/command"
)

// absentCommands are commands of Redis that Millrace lacks, with the reason.
type absentCommands struct{ names, why string }

// absentData are those of them that work on data types which Millrace has.
var absentData = []absentCommands{
	{"SUNIONSTORE SINTERSTORE SDIFFSTORE SINTERCARD", "Millrace lacks it; use SUNION, SINTER or SDIFF"},
	{"SMOVE", "Millrace lacks it; use SREM and SADD in a MULTI"},
	{"ZUNION ZINTER ZDIFF ZUNIONSTORE ZINTERSTORE ZDIFFSTORE ZINTERCARD ZRANGESTORE", "Millrace does not combine sorted sets; read them with ZRANGE or ZMSCORE"},
	{"SORT SORT_RO", "Millrace sorts only in sorted sets; use one, or sort in the client"},
	{
		"HEXPIRE HPEXPIRE HEXPIREAT HPEXPIREAT HEXPIRETIME HPEXPIRETIME HTTL HPTTL HPERSIST HGETEX HSETEX",
		"Millrace has no field expiry; use a key with EXPIRE for each field",
	},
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
