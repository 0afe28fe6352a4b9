package migrate

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"millrace/admin"
	"millrace/command"
	"millrace/resp"
)

// Redis sends some commands to its replicas in forms that no client may use. This file has their equals.

// plainAppend returns an XADD or XTRIM without two options: LIMIT after "~" was made exact, and IDMP with a given ID. idmp
// is the command that records the idempotent ID, or nil.
func plainAppend(words []string) (plain, idmp []string) {
	plain, rest := slices.Clone(words[:2]), words[2:]
	for n := 0; len(rest) > 1 && !admin.IsID(rest[0]); rest = rest[n:] {
		switch option := strings.ToUpper(rest[0]); {
		case option == "LIMIT", option == "IDMPAUTO":
			n = 2
			continue
		case option == "IDMP" && len(rest) > 3:
			n, idmp = 3, []string{"XIDMPRECORD", words[1], rest[1], rest[2]}
			continue
		case option != "MAXLEN" && option != "MINID":
			n = 1
		case rest[1] == "=" || rest[1] == "~":
			n = min(3, len(rest))
		default:
			n = 2
		}
		plain = append(plain, rest[:n]...)
	}
	if idmp == nil || len(rest) == 0 {
		return append(plain, rest...), nil
	}
	return append(plain, rest...), append(idmp, rest[0])
}

// plainHashSet returns HSET for the HSETEX that stands for an HINCRBYFLOAT, and other commands as they are.
func plainHashSet(elems []resp.Value) []resp.Value {
	if len(elems) == 7 && command.IsWord(elems[0].Str, "HSETEX") && command.IsWord(elems[2].Str, "KEEPTTL") {
		return []resp.Value{resp.BulkString("HSET"), elems[1], elems[5], elems[6]}
	}
	return elems
}

// postponeMS is added to all deadlines while an append-only file is replayed, because a later command may lift a deadline that has passed by now.
const postponeMS = 1 << 52

// postponed returns a deadline as it is set during this import. Zero means none.
func (im *Import) postponed(atMS int64) int64 {
	if im.replays && 0 < atMS && atMS < postponeMS {
		return atMS + postponeMS
	}
	return atMS
}

// postpone changes the deadline in a command.
func (im *Import) postpone(words []string) {
	option := func(name string) int {
		return slices.IndexFunc(words[min(3, len(words)):], func(w string) bool { return strings.EqualFold(w, name) })
	}
	at := len(words)
	switch name := strings.ToUpper(words[0]); {
	case name == "PEXPIREAT", name == "RESTORE" && option("ABSTTL") >= 0:
		at = 2
	case name == "SET" && option("PXAT") >= 0:
		at = 4 + option("PXAT")
	}
	if at < len(words) {
		atMS, _ := strconv.ParseInt(words[at], 10, 64) // Redis has accepted it
		words[at] = fmt.Sprint(im.postponed(atMS))
	}
}

// restoreDeadlines takes all postponements back.
func (im *Import) restoreDeadlines() error {
	return im.target.eachKey(im.Match, func(key string) error {
		at, err := im.target.do("PEXPIRETIME", key)
		if at.Int/postponeMS == 1 {
			_, err = im.target.do("PEXPIREAT", key, fmt.Sprint(at.Int-postponeMS))
		}
		return err
	})
}
