package migrate

import (
	"slices"
	"strings"

	"millrace/admin"
	"millrace/call"
	"millrace/stream/rdb"
)

// Redis sends some commands to its replicas in forms that no client may use. This file has their equals.

// plainAppend returns an XADD or XTRIM without two options: LIMIT after "~" was made exact, and IDMP with a given ID. idmp
// is the command that records the idempotent ID, or nil.
func plainAppend(words []string) (plain, idmp []string) {
	plain = slices.Clone(words[:2])
	rest := words[2:]
	for len(rest) > 1 && !admin.IsID(rest[0]) {
		n := optionLength(rest)
		switch option := strings.ToUpper(rest[0]); {
		case option == "LIMIT", option == "IDMPAUTO":
		case option == "IDMP" && n == 3:
			idmp = []string{"XIDMPRECORD", words[1], rest[1], rest[2]}
		default:
			plain = append(plain, rest[:n]...)
		}
		rest = rest[n:]
	}
	plain = append(plain, rest...)
	if idmp == nil || len(rest) == 0 {
		return plain, nil
	}
	return plain, append(idmp, rest[0]) // the entry's ID
}

// optionLength returns the number of words of the option of XADD or XTRIM that begins words. There are at least two.
func optionLength(words []string) int {
	switch strings.ToUpper(words[0]) {
	case "LIMIT", "IDMPAUTO":
		return 2
	case "IDMP":
		return min(3, len(words))
	case "MAXLEN", "MINID":
		if words[1] == "=" || words[1] == "~" {
			return min(3, len(words))
		}
		return 2
	}
	return 1
}

// plainHashCommand returns the equal of two commands that Millrace lacks, and other commands as they are:
//
//	HSETEX key [KEEPTTL] FIELDS n field value …    HSET; Redis also sends it for an HINCRBYFLOAT
//	HGETDEL key FIELDS n field …                   HDEL; Redis sends that by itself, but Valkey does not
func plainHashCommand(words []string) []string {
	switch {
	case len(words) > 5 && strings.EqualFold(words[0], "HSETEX") && strings.EqualFold(words[2], "FIELDS"):
		return append([]string{"HSET", words[1]}, words[4:]...)
	case len(words) > 6 && strings.EqualFold(words[0], "HSETEX") && strings.EqualFold(words[2], "KEEPTTL") && strings.EqualFold(words[3], "FIELDS"):
		return append([]string{"HSET", words[1]}, words[5:]...)
	case len(words) > 4 && strings.EqualFold(words[0], "HGETDEL"):
		return append([]string{"HDEL", words[1]}, words[4:]...)
	}
	return words
}

// plainRestore returns a RESTORE with its value in a form that Millrace reads, if there is one. For example,
// Millrace refuses each payload of Valkey 9 for its version.
func plainRestore(words []string) []string {
	const payload = 3
	if len(words) <= payload || len(words[payload]) > call.MaxBytes {
		return words
	}
	k, err := rdb.ReadPayload(nil, []byte(words[payload]))
	if err != nil || k.Skipped != "" || k.TooLarge {
		return words
	}
	return slices.Concat(words[:payload], []string{string(k.Payload())}, words[payload+1:])
}

// optionIndex returns the index of an option among the words after a command's first key, or -1.
func optionIndex(words []string, option string) int {
	for i := 2; i < len(words); i++ {
		if strings.EqualFold(words[i], option) {
			return i
		}
	}
	return -1
}

// replacedKey returns the key whose whole value is replaced or removed by a command that Millrace lacks.
func replacedKey(name string, words []string) (key string, ok bool) {
	i := 0
	switch name {
	case "SUNIONSTORE", "SINTERSTORE", "SDIFFSTORE", "ZUNIONSTORE", "ZINTERSTORE", "ZDIFFSTORE", "ZRANGESTORE", "GEOSEARCHSTORE":
		i = 1
	case "BITOP":
		i = 2
	case "SORT", "GEORADIUS", "GEORADIUSBYMEMBER":
		// The same word could be a member or a pattern, and then another key would be deleted. So only the usual place counts.
		if last := len(words) - 1; last > 2 && (strings.EqualFold(words[last-1], "STORE") || strings.EqualFold(words[last-1], "STOREDIST")) {
			i = last
		}
	}
	if i == 0 || i >= len(words) {
		return "", false
	}
	return words[i], true
}
