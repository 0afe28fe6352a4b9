package acl

import (
	"slices"
	"strings"

	"millrace/internal/format/ownerror"
)

// A user of Redis or Valkey may have rules about commands that Millrace lacks. Such a rule is kept and shown, and takes
// effect if a later version has the command. Other unknown names are refused, so that a typing error in "-flushall" is noticed.

// foreignSubcommands are the subcommands that these servers have and Millrace lacks, by command.
var foreignSubcommands = map[string]string{
	"client":     "capa import-source",
	"cluster":    "cancelslotmigrations flushslot getslotmigrations migrateslots migration slot-stats syncslots",
	"commandlog": "get help len reset",
	"hotkeys":    "get help reset start stop",
	"script":     "show",
	"sentinel":   "config debug failover flushconfig info-cache is-master-down-by-addr monitor pending-scripts remove reset set simulate-failure",
}

// foreignCategories are the categories of the modules that come with Redis 8 and Valkey.
var foreignCategories = []string{"array", "bloom", "cms", "cuckoo", "json", "search", "tdigest", "timeseries", "topk"}

// isForeign reports whether name is such a command or subcommand, as "geoadd" and "hotkeys|get" are. The commands of
// modules have a dot, as in "json.get".
func isForeign(name string) bool {
	parent, sub, isSub := strings.Cut(name, "|")
	subs, isContainer := foreignSubcommands[parent]
	if isSub && isContainer {
		return slices.Contains(strings.Fields(subs), sub)
	}
	if module, verb, ok := strings.Cut(parent, "."); ok {
		return module != "" && verb != "" && !hasBlank(name)
	}
	return !isSub && (isContainer || ownerror.IsForeign(name))
}
