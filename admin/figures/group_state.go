package figures

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"millrace/admin"
	"millrace/internal/format/database"
	"millrace/internal/format/groupstate"
	"millrace/internal/format/hashtag"
)

// GroupState returns the state of g as one word for a table. A held or stalled group also names its limit: held:rate.
func GroupState(g *admin.Group) string {
	state := cmp.Or(groupstate.State(g.State), groupstate.Unknown)
	namesLimit := state == groupstate.Held || state == groupstate.Stalled
	if namesLimit && g.HeldBy != "" {
		return g.State + ":" + g.HeldBy
	}
	return string(state)
}

// IsStuck reports whether g needs a person.
func IsStuck(g *admin.Group) bool { return groupstate.State(g.State).Stuck() }

// IsBeyondEnd reports whether g skips new entries. Its lag is zero then, however many it has skipped.
func IsBeyondEnd(g *admin.Group) bool { return groupstate.State(g.State) == groupstate.BeyondEnd }

// StuckGroups returns the groups that need a person.
func StuckGroups(groups []admin.Group) []admin.Group {
	return slices.DeleteFunc(slices.Clone(groups), func(g admin.Group) bool { return !IsStuck(&g) })
}

// Advice explains the state of a group. It is zero for a group that works, is idle or is a standby.
type Advice struct {
	Cause, Remedy string // sentences
	Command       string // for a shell, or in capitals for a Redis client
}

// Advise returns the advice for g.
func Advise(g *admin.GroupInfo) Advice {
	stream, group := shellWord(g.Stream), shellWord(g.Name)
	names := stream + " " + group
	switch groupstate.State(g.State) {
	case groupstate.Paused:
		remedy := "Resume it."
		if g.Retry.DeadPause > 0 {
			remedy = "If DEAD-PAUSE has stopped it, mend the workers first: millrace dlq peek shows their failures. Then resume it."
		}
		return Advice{"The group is paused, and delivers nothing.", remedy, "millrace group resume " + names}
	case groupstate.BeyondEnd:
		return Advice{
			"The position of the group is beyond the end of the stream, so it skips each new entry up to that ID.",
			"Move it to the end. To get the entries that it has skipped, name the ID before the first of them instead.",
			"millrace group reset " + names + " --to end",
		}
	case groupstate.FilterFailing:
		return Advice{
			"The filter fails on entries, so the group does not deliver them.",
			"Check the names of the fields, and use double(f.x), not int(f.x), for decimals such as 12.50. " +
				"The mended filter gets the entries that have stayed pending; for dead letters, use millrace dlq replay. " +
				"Entries that only lacked a field come again after millrace group reset, and so do finished ones.",
			"XGROUP CFGSET " + names + " FILTER 'EXPRESSION'",
		}
	case groupstate.LosingEntries:
		return adviseLosing(g, stream, names)
	case groupstate.Spent:
		return adviseSpent(g, names)
	case groupstate.NoConsumers:
		return adviseUnread(g, group, names)
	case groupstate.Stalled:
		return adviseStalled(g, names)
	case groupstate.Held:
		return adviseHeld(g, names)
	case groupstate.Unknown, groupstate.Standby, groupstate.Idle, groupstate.Working:
	}
	return Advice{}
}

// The advised timeout is long, because a job that outlasts it runs twice.
const (
	timeoutFlag    = " --ack-timeout 1h"
	timeoutCaution = "One hour is a cautious value: choose a time just above your longest job, because a slower job runs twice."
)

func adviseUnread(g *admin.GroupInfo, group, names string) Advice {
	key := []byte(g.Stream)
	db := database.Of(key)
	remedy := "Start workers that read like this"
	if db != 0 {
		remedy += fmt.Sprintf(", in database %d", db)
	}
	remedy += ". If nobody needs the group, use millrace group delete."
	if g.Pending > 0 && g.Retry.AckTimeoutMS == 0 {
		remedy += " The pending entries of dead workers come again only with a timeout: millrace retry set " + names + timeoutFlag
	}
	read := "XREADGROUP GROUP " + group + " WORKER COUNT 1 BLOCK 5000 STREAMS " + shellWord(admin.Text(db.Name(key))) + " '>'"
	return Advice{"Entries are ready, and no consumer reads them.", remedy, read}
}

func adviseLosing(g *admin.GroupInfo, stream, names string) Advice {
	const cause = "Trims or deadlines take entries before the group has finished them."
	if g.Consumers == 0 {
		return Advice{cause + " It has no consumers.", "If nobody needs the group, delete it. Otherwise start its workers.", "millrace group delete " + names}
	}
	remedy := "keep entries until they are acknowledged. An XADD or XTRIM that trims needs the option ACKED itself."
	command := "millrace retention set " + stream + " --refs acked"
	if !g.PolicyTrims {
		remedy = "add ACKED to the XADD or XTRIM with which your program trims."
		command = "XADD " + stream + " MAXLEN '~' LENGTH ACKED '*' FIELD VALUE"
	}
	return Advice{
		cause,
		"If nobody reads the group any more, use millrace group delete: keeping its entries would fill the disk. " +
			"Otherwise start more workers, and " + remedy + " Entries with EX or PX need a later deadline instead.",
		command,
	}
}

func adviseStalled(g *admin.GroupInfo, names string) Advice {
	command := "millrace retry set " + names
	isRecent := g.OldestPendingMS < time.Minute.Milliseconds()
	workersGiveBack := isRecent && g.Retry.Redeliveries > 0
	workersClaim := isRecent && g.OldestPendingMS > 0 // the first delivery of an entry that stalls a group is older
	isRetried := g.Retry.AckTimeoutMS > 0 || workersGiveBack || workersClaim
	if !isRetried {
		return Advice{
			strings.TrimSpace("An entry has been pending for over a minute, so its worker may be dead. " + holds[g.HeldBy]),
			"Let pending entries time out, so that other workers get them. " + timeoutCaution +
				" Afterwards, give the dead worker's entries back at once: millrace consumer delete " + names + " CONSUMER",
			command + timeoutFlag,
		}
	}
	command += " --max-deliveries 5"
	if dead, ok := hashtag.DeadLetterName(string(g.Stream)); ok && g.Retry.DeadLetter == "" {
		command += " --dead-letter " + shellWord(admin.Text(dead))
	}
	return Advice{
		"An entry is delivered again and again, and is never acknowledged.",
		"Check the workers. Limit the deliveries, so that it becomes a dead letter. With --dead-pause, the group stops if all entries fail.", command,
	}
}

// holds has a sentence for each held-by.
var holds = map[string]string{
	"rate":        "The group is held back by its RATE.",
	"max-pending": "The group is held back by its MAX-PENDING.",
	"key-pending": "The waiting entries are held back because their keys are busy.",
	"parked":      "The group has parked as many entries as it may, so it takes no new ones of any key.",
}

func adviseHeld(g *admin.GroupInfo, names string) Advice {
	cause := cmp.Or(holds[g.HeldBy], "Entries in new partitions are held back.")
	limit := "millrace group limit " + names + " --" + g.HeldBy + " off"
	switch {
	case g.HeldBy == "rate":
		return Advice{cause, "It goes on by itself. If that is too slow, raise the limit or take it off.", limit}
	case g.HeldBy == "max-pending":
		return Advice{cause, "It goes on with each acknowledgement. If that is too slow, raise the limit or take it off.", limit}
	case g.Retry.AckTimeoutMS == 0:
		return Advice{
			cause, "It goes on with each acknowledgement. In case a worker has died, set a timeout. " + timeoutCaution,
			"millrace retry set " + names + timeoutFlag,
		}
	}
	return Advice{cause, "It goes on when its pending entries are acknowledged or time out.", "millrace group pending " + names}
}

func adviseSpent(g *admin.GroupInfo, names string) Advice {
	cause := "Entries were given up, and stay pending."
	if g.Ordered != "" {
		cause += " Later entries with their keys are blocked."
	}
	if dead := g.Retry.DeadLetter; dead != "" {
		remedy := fmt.Sprintf("%v refuses their dead letters. Make room there, or delete it if it is no stream. Then let the group try again.", dead)
		return Advice{cause, remedy, "millrace group resume " + names}
	}
	dead, ok := hashtag.DeadLetterName(string(g.Stream))
	if !ok {
		return Advice{cause, "Acknowledge the spent entries with XACK.", "millrace group pending " + names}
	}
	return Advice{
		cause, "Move them to a stream of dead letters. From there, millrace dlq replay delivers them again.",
		"millrace retry set " + names + " --dead-letter " + shellWord(admin.Text(dead)),
	}
}

var isShellWord = regexp.MustCompile(`^\w[\w:./@-]*$`).MatchString

// shellWord returns a name as one argument of a verb. Clients choose names, so a pasted one must neither run nor pass for a flag.
func shellWord(name admin.Text) string {
	text := name.String()
	if isShellWord(text) {
		return text
	}
	if strings.HasPrefix(text, "-") {
		text = fmt.Sprintf("%q", text)
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
