package replay

import (
	"slices"
	"time"

	"millrace/resp"
	"millrace/test/chaos/client"
)

// Backup is one shard's part of a restored backup. It must have the records of the log up to the first one that is
// stamped later than TimeMS, and no other.
type Backup struct {
	Name   string
	TimeMS int64
	// Began is the time on the run's clock at which the backup was asked for. The backup must have each write that had
	// returned by then. It is zero for a moment of an archive.
	Began time.Duration
	Reads []Reading // the commands of Dump, with the replies of the restored state
}

// Reading is a command that changes nothing, with its reply.
type Reading struct {
	Words []string
	Reply resp.Value
}

// AsSent returns a reply of the server's state machine as a client receives it in RESP2.
func AsSent(v resp.Value) resp.Value {
	v, _, _ = resp.ParseValue(resp.Encode(v, 2)) // no error, because the bytes are whole
	return v
}

// Dump returns the commands that show all data of a Player's stream and of its companions.
func Dump(stream string) [][]string {
	commands := [][]string{{"XINFO", "STREAM", stream, "FULL", "COUNT", "0"}, {"XSCHED", "LIST", stream, "COUNT", "1000"}}
	for _, name := range Companions(stream) {
		commands = append(commands, []string{"XRANGE", name, "-", "+"})
	}
	return commands
}

// withoutRepeating returns a reply of XSCHED LIST without the repeating entry. A row has a ticket, a time, a name and the fields.
func withoutRepeating(list resp.Value) resp.Value {
	list.Elems = slices.DeleteFunc(slices.Clone(list.Elems), func(row resp.Value) bool { return string(row.Elems[2].Str) == repeating })
	return list
}

// restored compares the model with the backups that end before a record. later are the operations from that record on.
func (c *checker) restored(next Record, later []*Op) {
	c.backups = slices.DeleteFunc(c.backups, func(b Backup) bool {
		if max(next.NowMS, next.CutMS) <= b.TimeMS {
			return false
		}
		c.counts.Backups++
		for _, r := range b.Reads {
			if c.model.mayShowEnded(r.Words) {
				r.Reply = withoutRepeating(r.Reply)
			}
			v, err := c.model.Do(r.Words)
			if got, want := shown(c.model.certain(r.Words, timeless(r.Words, r.Reply))), shown(c.model.certain(r.Words, v)); err != nil || got != want {
				c.add("backup %s, which must end before record %d: %q returns\n  %s\nbut by the log it should return\n  %s (%v)", b.Name, next.Index, r.Words, got, want, err)
			}
		}
		for _, o := range later {
			if o != nil && !o.Blocks && o.Outcome == client.Replied && o.Returned < b.Began {
				c.add("backup %s lacks %q, which had returned before the backup began", b.Name, o.Commands)
				break
			}
		}
		return true
	})
}
