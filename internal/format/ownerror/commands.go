package ownerror

import (
	"bytes"
	"slices"
	"strings"
)

// foreign are the commands without subcommands that Redis 6 to 8 or Valkey 8 and 9 have, and Millrace lacks. A command that a
// level after 5 brings must stay here, because the records of earlier levels still meet its refusal.
var foreign = strings.Fields(`
	arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget armset arnext arop arring
	arscan arseek arset bitcount bitop bitpos
	clusterscan delifeq gcra geoadd geodist geohash geopos georadius georadius_ro georadiusbymember
	georadiusbymember_ro geosearch geosearchstore getbit hexpire hexpireat hexpiretime hgetdel hgetex host: hpersist
	hpexpire hpexpireat hpexpiretime hpttl hrandfield hsetex httl increx
	pfdebug pfselftest post
	restore-asking setbit sflush sintercard
	smove sort sort_ro stralgo
	trimslots vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember
	vrange vrem vsetattr vsim zdiff zdiffstore zinter zintercard zlexcount zrandmember zrangestore
	zremrangebylex zunion`)

// notInScripts are the commands that a script may call in Redis, and only a client in Millrace.
var notInScripts = strings.Fields("cluster command flushall flushdb info move pubsub randomkey select slowlog swapdb wait waitaof")

// IsForeign reports whether Redis, Valkey or one of their modules has a command without subcommands that Millrace lacks.
// name is in lower case. The commands of modules have a dot, as in "json.get".
func IsForeign(name string) bool {
	module, verb, _ := strings.Cut(name, ".")
	return module != "" && verb != "" || slices.Contains(foreign, name)
}

// quotedName returns the first word of a text that stands in single quotes, in lower case.
func quotedName(text []byte) string {
	_, rest, _ := bytes.Cut(text, []byte("'"))
	name, _, _ := bytes.Cut(rest, []byte("'"))
	return strings.ToLower(string(name))
}
