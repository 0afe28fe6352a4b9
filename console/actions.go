package console

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"millrace/admin"
)

// args are the parameters of an action's address, and the values of its inputs.
type args map[string]string

// action is a change that the console offers.
type action struct {
	title string
	// command is shown and run. $name stands for an argument, and *name for the words in one. With a plan, it only tells
	// whether the user may do this.
	command string
	effect  string // a sentence for the preview
	// plan, if set, makes the command and the sentence instead, for example to count the entries that it deletes.
	plan   func(c *admin.Conn, a args) (admin.Plan, error)
	inputs []input // are asked for before the preview
	retype string  // the argument that has to be typed again, because the action destroys it
	back   string  // the page after it
}

var (
	fieldsInput = input{Name: "fields", Label: "Fields", Type: "area", Hint: "One on each line, as name=value."}
	rulesInput  = input{Name: "rules", Label: "Rules", Hint: "As for ACL SETUSER, such as: on >password ~orders:* +@read"}
)

// actions are all changes that the console offers, by the last part of their address, /ui/do/NAME.
var actions = map[string]action{
	// Streams and entries.
	"new-stream": {
		title: "New stream", command: "XADD $key * f v", back: "stream",
		inputs: []input{{Name: "key", Label: "Name"}, fieldsInput},
		plan:   planAdd,
	},
	"produce": {
		title: "Add entry", command: "XADD $key * f v", back: "stream",
		inputs: []input{fieldsInput},
		plan:   planAdd,
	},
	"delete-entry": {
		title: "Delete", command: "XDEL $key $id", back: "stream",
		effect: "Deletes one entry.",
	},
	"retain": {
		title: "Retention", command: "XCFGSET $key *options", retype: "key", back: "stream",
		inputs: []input{{Name: "options", Label: "Options", Hint: "As for XCFGSET, such as: TRIM-MAXAGE 30d TRIM-MAXBYTES 1gb"}},
		effect: "The stream deletes the entries beyond these limits, now and from now on.",
	},
	"trim": {
		title: "Trim", command: "XTRIM $key MAXLEN 0", retype: "key", back: "stream",
		inputs: []input{{Name: "keep", Label: "Entries to keep"}},
		plan:   func(c *admin.Conn, a args) (admin.Plan, error) { return c.PlanTrim(a["key"], a["keep"]) },
	},
	"delete-stream": {
		title: "Delete stream", command: "DEL $key", retype: "key", back: "streams",
		plan: func(c *admin.Conn, a args) (admin.Plan, error) { return c.PlanDelete(a["key"]) },
	},

	// Groups, consumers and pending entries.
	"new-group": {
		title: "New group", command: "XGROUP CREATE $key g 0", back: "group",
		inputs: []input{
			{Name: "group", Label: "Name"},
			{Name: "from", Label: "From", Value: "end", Hint: "start, end, an ID, a time, or an age like 15m."},
		},
		plan: func(_ *admin.Conn, a args) (admin.Plan, error) {
			return admin.PlanCreate(a["key"], a["group"], a["from"], a.now())
		},
	},
	"reset": {
		title: "Reset", command: "XGROUP SETID $key $group 0", retype: "group", back: "group",
		inputs: []input{{
			Name: "to", Label: "To",
			Hint: "start, end, an ID, a time, an age like 15m, or entries with a sign: -10 delivers the last ten again.",
		}},
		plan: func(c *admin.Conn, a args) (admin.Plan, error) {
			return c.PlanReset(a["key"], a["group"], a["to"], a.now())
		},
	},
	"delete-group": {
		title: "Delete group", command: "XGROUP DESTROY $key $group", retype: "group", back: "stream",
		plan: func(c *admin.Conn, a args) (admin.Plan, error) { return c.PlanDeleteGroup(a["key"], a["group"]) },
	},
	"delete-consumer": {
		title: "Delete", command: "XGROUP DELCONSUMER $key $group $consumer", retype: "consumer", back: "group",
		plan: func(c *admin.Conn, a args) (admin.Plan, error) {
			return c.PlanDeleteConsumer(a["key"], a["group"], a["consumer"])
		},
	},
	"ack": {
		title: "Ack", command: "XACK $key $group $id", back: "group",
		effect: "The group never gets this entry again.",
	},
	"nack": {
		title: "Nack", command: "XNACK $key $group FAIL IDS 1 $id", back: "group",
		effect: "Takes the entry from its consumer, as a delivery that has failed.",
	},
	"claim": {
		title: "Claim", command: "XCLAIM $key $group $consumer 0 $id JUSTID", back: "group",
		inputs: []input{{Name: "consumer", Label: "For the consumer"}},
		effect: "The consumer finds the entry when it reads its pending ones.",
	},
	"replay": {
		title: "Replay", command: "XREPLAY $dead $key IDS 1 $id", back: "group",
		effect: "The group gets the entry again, and the letter is deleted. The answer 0 means that the entry is gone.",
	},

	// Nodes and shards.
	"drain": {
		title: "Drain", command: "MILLRACE NODE DRAIN $node", back: "nodes",
		effect: "The node hands over its leaderships, and is not ready any more.",
	},
	"undrain": {
		title: "Undrain", command: "MILLRACE NODE UNDRAIN $node", back: "nodes",
		effect: "The node leads and gets replicas again.",
	},
	"forget": {
		title: "Forget", command: "MILLRACE NODE FORGET $node", retype: "node", back: "nodes",
		effect: "Removes the node for good, unless a shard needs it.",
	},
	"transfer": {
		title: "Make leader", command: "MILLRACE SHARD TRANSFER $shard $node", back: "shards",
		effect: "Writes to the shard wait for a moment.",
	},

	// Mirrors. Only the command line creates one, because a node connects to the address of its source.
	"pause-mirror": {
		title: "Pause", command: "MILLRACE MIRROR PAUSE $name", back: "mirrors",
		effect: "The mirror copies nothing until it is resumed. Clients still cannot write to its streams.",
	},
	"resume-mirror": {
		title: "Resume", command: "MILLRACE MIRROR RESUME $name", back: "mirrors",
		effect: "The mirror copies all that is missing.",
	},

	// Clients, settings and users.
	"kill": {
		title: "Kill", command: "CLIENT KILL ID $id ADDR $addr", back: "clients",
		effect: "Closes the client's connection.",
	},
	"unblock": {
		title: "Unblock", command: "CLIENT UNBLOCK $id", back: "clients",
		effect: "Ends the client's blocking call, as if its time was over.",
	},
	"set": {
		title: "Change", command: "CONFIG SET $name $value", back: "settings",
		inputs: []input{{Name: "value", Label: "New value"}},
		plan:   planSet,
	},
	"new-user": {
		title: "New user", command: "ACL SETUSER $name *rules", back: "users",
		inputs: []input{{Name: "name", Label: "Name"}, rulesInput},
		effect: "Holds on all nodes.",
	},
	"change-user": {
		title: "Change", command: "ACL SETUSER $name *rules", back: "users",
		inputs: []input{rulesInput},
		effect: "Adds these rules on all nodes.",
	},
	"delete-user": {
		title: "Delete", command: "ACL DELUSER $name", retype: "name", back: "users",
		effect: "Deletes the user, and closes its connections.",
	},
}

func planSet(_ *admin.Conn, a args) (admin.Plan, error) {
	if strings.EqualFold(a["name"], "requirepass") && a["value"] == "" {
		return admin.Plan{}, errors.New("an empty password would let clients in without one")
	}
	const effect = "requirepass and stream-* change for the cluster. Others change on this node, until it stops."
	return admin.Plan{Words: a.words("CONFIG SET $name $value"), Effect: effect}, nil
}

func planAdd(_ *admin.Conn, a args) (admin.Plan, error) {
	words, err := admin.Add(a["key"], "*", strings.FieldsFunc(a["fields"], func(r rune) bool { return r == '\r' || r == '\n' }))
	return admin.Plan{Words: words, Effect: "Adds one entry."}, err
}

// now returns the time of the preview, so that "15m" means the same when it is confirmed.
func (a args) now() time.Time {
	ms, _ := strconv.ParseInt(a["now"], 10, 64) // actionPage has set it
	return time.UnixMilli(ms)
}

// words returns the command of an action.
func (a args) words(command string) (words []string) {
	for word := range strings.FieldsSeq(command) {
		switch {
		case word[0] == '$':
			words = append(words, a[word[1:]])
		case word[0] == '*' && word != "*":
			words = append(words, strings.Fields(a[word[1:]])...)
		default:
			words = append(words, word)
		}
	}
	return words
}

// params returns the arguments as href takes them.
func (a args) params() (pairs []string) {
	for name, value := range a {
		pairs = append(pairs, name, value)
	}
	return pairs
}

// offer returns links to those of some actions that the user may take.
func (v *view) offer(a args, names ...string) (links []link) {
	for _, name := range names {
		if v.may(a.words(actions[name].command)...) {
			links = append(links, link{Text: actions[name].title, Href: href("do/"+name, a.params()...)})
		}
	}
	return links
}
