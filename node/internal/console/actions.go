package console

import (
	"cmp"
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
	plan func(c *admin.Conn, a args) (admin.Plan, error)
	// propose stands in for plan if the action takes several commands, or is harmless at times.
	propose func(c *admin.Conn, a args) (proposal, error)
	// onKey stands in for propose if the action is about the key in the address, in its database. keyType is the type that it must have, or empty.
	onKey   func(k *key, a args) (proposal, error)
	keyType string
	inputs  []input                                      // are asked for before the preview
	present func(c *admin.Conn, a args) (present, error) // if set, it fills the inputs
	retype  string                                       // the argument that has to be typed again, because the action destroys it
	back    string                                       // the page after it
	outcome func(answer string) string                   // if set, it makes the sentence for that page from the answer of proposal.run
}

// proposal is a plan with the way to confirm and run it.
type proposal struct {
	admin.Plan
	harmless bool     // nothing has to be typed again
	unshown  []string // the words that Words leave out; a confirmation holds only for these
	element  *element // if set, the preview shows it
	others   []link   // to other plans, which the preview offers
	key      *key     // that of an action with onKey
	// run, if set, carries the plan out instead of its Words. Its answer must match shortReply.
	run func() (answer string, err error)
}

// proposal returns the change that act makes with these arguments.
func (act *action) proposal(v *view, a args) (p proposal, err error) {
	switch {
	case act.onKey != nil:
		k, err := v.openKey(act.keyType)
		if err != nil {
			return p, err
		}
		v.Above = k.aboveElements()
		if p, err = act.onKey(k, a); err != nil {
			return p, err
		}
		p.key = k
	case act.propose != nil:
		p, err = act.propose(v.conn, a)
	case act.plan != nil:
		p.Plan, err = act.plan(v.conn, a)
	default:
		p.Plan = admin.Plan{Words: a.words(act.command), Effect: act.effect}
	}
	p.harmless = p.harmless || act.retype == ""
	if p.run == nil {
		p.run = func() (string, error) {
			reply, err := v.conn.Change(p.Words...)
			return cmp.Or(admin.Plain(reply), "nothing"), err
		}
	}
	return p, err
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
		inputs:  optionInputs(admin.RetentionOptions, input{Name: "options", Label: "Further options", Hint: "As for XCFGSET, such as: IDMP-DURATION 600"}),
		present: presentRetention, propose: proposeRetention,
	},
	"cancel": {
		title: "Unschedule", command: "XSCHED CANCEL $key $which", back: "scheduled",
		plan: func(c *admin.Conn, a args) (admin.Plan, error) { return c.PlanUnschedule(a["key"], a["which"]) },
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
		title: "New group", command: "XGROUP CREATE $key g 0", retype: "group", back: "group",
		inputs: []input{
			{Name: "group", Label: "Name"},
			{Name: "from", Label: "From", Hint: "start, end, an ID, a time, or an age like 15m. Empty means end, or start if the entries wait for their first group."},
			{Name: "ordered", Label: "Ordered by", Hint: "Optional: a field. Entries with the same value are delivered one at a time."},
		},
		propose: func(c *admin.Conn, a args) (proposal, error) {
			p, skipsBacklog, err := c.PlanCreate(a["key"], a["group"], a["from"], a.now())
			return proposal{Plan: p.Ordered(a["ordered"]), harmless: !skipsBacklog}, err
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
	"retry": {
		title: "Retry policy", command: "XGROUP CFGSET $key $group PAUSED NO", back: "group",
		inputs: optionInputs(admin.RetryOptions), present: presentRetry, plan: planRetry,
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

	// Dead letters.
	"replay":        replayOne("group"),
	"replay-letter": replayOne("dead"),
	"delete-letter": {
		title: "Delete", command: "XDELEX $dead IDS 1 $id", back: "dead",
		effect: "Deletes one dead letter. The group does not get its entry again.",
	},
	"replay-all": {
		title: "Replay all", command: "XREPLAY $dead $key IDS 1 0-1", back: "dead",
		inputs: []input{{Name: "deleted", Label: "If the stream has deleted an entry", Choices: [][2]string{
			{"keep", "Keep its letter"}, {"readd", "Add the entry anew, for all groups"},
		}}},
		propose: proposeReplay,
		outcome: letterOutcome("Replayed", "The entries of the others are gone: replay again and let them be added anew, or purge their letters."),
	},
	"purge-all": {
		title: "Purge all", command: "XDELEX $dead IDS 1 0-1", retype: "group", back: "dead",
		propose: proposePurge,
		outcome: letterOutcome("Deleted", "The others were gone already."),
	},

	// Lists and sorted sets.
	"delete-element": {
		title: "Delete", command: "LREM $key 1 element", back: "list",
		onKey: proposeDeleteElement, keyType: admin.ListQueue,
		outcome: removalOutcome("Deleted the element.", "Nothing was deleted, because the element was gone already."),
	},
	"delete-member": {
		title: "Delete", command: "ZREM $key member", back: "zset",
		onKey: proposeDeleteMember, keyType: admin.SortedQueue,
		outcome: removalOutcome("Deleted the member.", "Nothing was deleted, because the member was gone already."),
	},
	"empty-queue": {
		title: "Empty queue", command: "DEL $key", retype: "key", back: "queues",
		onKey:   proposeEmpty,
		outcome: emptyOutcome,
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
		title: "Pause mirror", command: "MILLRACE MIRROR PAUSE $name", back: "mirrors",
		effect: "The mirror copies nothing until it is resumed. Clients still cannot write to its streams.",
	},
	"resume-mirror": {
		title: "Resume mirror", command: "MILLRACE MIRROR RESUME $name", back: "mirrors",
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

// replayOne returns the action that replays one dead letter, and then leads to a page.
func replayOne(back string) action {
	return action{
		title: "Replay", command: "XREPLAY $dead $key IDS 1 $id", back: back,
		effect: "The group gets the entry again, and the letter is deleted. The answer 0 means that the entry is gone.",
	}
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
