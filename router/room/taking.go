package room

import (
	"strings"

	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
)

// Taking says what the commands of one call do with jobs. A full disk and a planned stop both end taking before keeping, and both
// judge a call by it. The zero Taking describes a call without commands.
type Taking struct {
	HandsOut        bool // a command answers with jobs; see [HandsOut]
	ReadsAndRemoves bool // a command removes after another has read, as LTRIM after LRANGE
	Claims          bool // ZREM, LREM or SREM, with which some clients take a job, and others end one
	Script          bool // only the run can tell what it does
	Keeps           bool // a command adds to a type that can be a queue, which a counter is not

	reads bool
}

// HandsOut reports whether a command gives its client jobs, which that has to keep or to acknowledge. XNACK gives one back.
func HandsOut(c *command.Command) bool {
	return command.Delivers[c.Name] && c.Name != "xnack" || keyspace.Pops(c)
}

// Add notes the next command of the call, unless that runs a script. For a script, the caller sets Script.
func (t *Taking) Add(c *command.Command) {
	switch {
	case HandsOut(c):
		t.HandsOut = true
	case keyspace.Removes(c):
		t.ReadsAndRemoves = t.ReadsAndRemoves || t.reads
		t.Claims = t.Claims || keyspace.Claims(c)
	case c.NeedsRoom():
		t.Keeps = t.Keeps || c.Group != "string"
	case !c.Is(command.Write):
		t.reads = t.reads || strings.Contains(c.Keys.Access, "access")
	}
}

// Takes reports whether the commands show that the call takes a job, if there is one.
func (t Taking) Takes() bool { return t.HandsOut || t.ReadsAndRemoves }

// MayTake reports whether the client may have a job after the call.
func (t Taking) MayTake() bool { return t.Takes() || t.Claims || t.Script }
