package migrate

import (
	"slices"
	"testing"

	"millrace/resp"
	"millrace/state/statetest"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// An import copies values that the target would refuse as bare numbers.
func TestImportWritesUnits(t *testing.T) {
	r := statetest.NewRig(t)
	r.NowMS = 1_777_636_800_000
	r.Do("XGROUP CREATE source g 0 MKSTREAM")
	r.Do("XCFGSET source TRIM-MAXAGE 3600ms")
	r.Do("XGROUP CFGSET source g ACK-TIMEOUT 300ms BACKOFF 1ms,2ms")
	r.Do("XGROUP CREATE live g 0 MKSTREAM")
	live := settings{policy: r.Do("XINFO STREAM source POLICY"), groups: r.Do("XINFO GROUPS source POLICY").Elems}
	commands := slices.Concat(live.others("live"), [][]string{live.limits("live")})

	s := &rdb.Stream{Groups: []rdb.Group{{Name: []byte("g")}}}
	if err := protocol.SetRetry([]byte("file"), &s.Groups[0], protocol.Retry{Options: protocol.Options{"ack-timeout": "300", "backoff": "1,2"}}); err != nil {
		t.Fatal(err)
	}
	r.Do("XGROUP CREATE file g 0 MKSTREAM")
	b := &builder{key: "file"}
	b.entry(rdb.Entry{ID: streamid.ID{MS: 1}, Words: statetest.Argv("f", "v"), EndMS: 1_777_640_400})
	commands = append(commands, settingsOf(s).others("file")...)
	for _, step := range b.steps {
		commands = append(commands, step.words)
	}

	if len(commands) != 4 {
		t.Errorf("the commands are %q", commands)
	}
	for _, words := range commands {
		if reply := r.Run(statetest.Argv(words...)); reply.IsErr() {
			t.Errorf("%q answers %s", words, resp.Print(reply, 2))
		}
	}
}
