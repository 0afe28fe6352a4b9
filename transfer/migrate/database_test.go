package migrate

import (
	"testing"

	"millrace/stream/rdb"
)

func TestStepsOfOneDatabase(t *testing.T) {
	const others = "left out: commands in other databases than 2"
	for lines, want := range map[string]string{
		"DEL s":                                  others,
		"SELECT 2; DEL s":                        "DEL s",
		"SELECT 1; RPUSH s a":                    others,
		"SELECT 1; XGROUP DESTROY s g":           others,
		"MULTI; SELECT 2; INCR s; EXEC; DEL s":   "INCR s; DEL s",
		"SELECT 2; MULTI; SELECT 0; EXEC; DEL s": others,
		"SELECT 2; MOVE s 0":                     "DEL s; left out: the command MOVE",
		"MOVE s 2":                               "left out: the command MOVE",
		"MOVE s 1":                               others,
		"SELECT 2; COPY s{1}a s{1}b DB 2":        "DEL s{1}b; COPY s{1}a s{1}b",
		"SELECT 2; COPY s1 s2 REPLACE DB 0":      others,
		"COPY other s db 2 REPLACE":              "DEL s; left out: the command COPY",
		"COPY s other DB 2":                      "",
		"COPY DB s2":                             others,
		"FLUSHDB; SWAPDB 0 1; SWAPDB 2 2":        "",
	} {
		if got, err := stepsOf(&Import{Match: "s*", database: 2}, lines); got != want || err != nil {
			t.Errorf("%s:\n got %s, %v\nwant %s", lines, got, err, want)
		}
	}
	for _, lines := range []string{"FLUSHALL ASYNC", "SELECT 2; FLUSHDB", "SWAPDB 2 5", "SWAPDB 0 2", "SELECT x"} {
		if _, err := stepsOf(&Import{Match: "*", database: 2}, lines); err == nil {
			t.Errorf("%s is accepted", lines)
		}
	}
}

func TestCommandsOfValkey(t *testing.T) {
	if got, _ := stepsOf(&Import{Match: "*"}, "HSETEX h FIELDS 2 a 1 b 2"); got != "HSET h a 1 b 2" {
		t.Errorf("%q", got)
	}
	const dump = "\x00\x03abcP\x00\x16\x86\xf9\xac\xdf \xc5\x16" // of the string abc, by Valkey 9.1
	words := plainRestore([]string{"RESTORE", "k", "0", dump, "REPLACE"})
	if v, err := rdb.Decode([]byte(words[3]), rdb.Budget{Left: 100}); err != nil || string(v.String) != "abc" || words[4] != "REPLACE" {
		t.Errorf("%q: %v", words, err)
	}
}
