package admin

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Sentence returns the event in plain words, safe to show: "Shard 3 has its first leader." It is made from Text and
// Detail, which stay as the log has them. A message without a sentence of its own is followed by its fields in brackets.
func (e *Event) Sentence() string {
	fields := parseDetail(e.Detail)
	s, ok := fields.fill(eventSentences[e.Text])
	switch e.Text {
	case "placement step taken", "placement step failed":
		s, ok = fields.step(e.Text == "placement step failed")
	case "the cluster map was changed":
		s, ok = mapChange(strings.Fields(fields.get("change")))
		if user := fields.get("user"); user != "" {
			s += " (by user " + user + ")"
		}
	}
	if !ok {
		s = e.Text + fields.rest()
	}
	if cause := cmp.Or(fields.get("error"), fields.get("err")); cause != "" {
		s += ": " + cause
	}
	if s != "" && 'a' <= s[0] && s[0] <= 'z' {
		s = strings.ToUpper(s[:1]) + s[1:]
	}
	return Text(strings.TrimSuffix(s, ".") + ".").String()
}

// eventSentences has the sentences for messages of the log. {name} stands for a field.
var eventSentences = map[string]string{
	"millrace is up":          "the node has started, with version {version}",
	"not in a cluster yet":    "the node is not in a cluster yet: {why}",
	"creating a cluster":      "the node creates a cluster: {why}",
	"leading":                 "the node leads {shard}, in term {term}",
	"not leading any more":    "the node no longer leads {shard}",
	"peer connected":          "the node is connected to node {peer}",
	"peer disconnected":       "the node has lost its connection to node {peer}",
	"cannot connect to peer":  "the node cannot connect to node {peer}",
	"sending a snapshot":      "the node sends a snapshot of {shard}, with {bytes}",
	"installed a snapshot":    "the node has installed a snapshot of {shard}, with {bytes}",
	"the shard was split":     "{shard} was split at slot {slot}",
	"a mirror has changed":    "the mirror {mirror} is {state}",
	"a user changes settings": "user {user} changes settings: {change}",

	"peer disconnected for a planned stop":                              "node {peer} has disconnected for a planned stop",
	"snapshot from peer answered":                                       "the node was sent a snapshot of {shard} by node {peer}",
	"the upgrade is finalized":                                          "the upgrade is finalized, at feature level {level}",
	"the log of a shard that was split is gone":                         "the node has deleted the log of {shard}, which was split",
	"this node's replica was removed, because the shard has moved away": "the node has deleted its replica of {shard}, which has moved away",
}

// stepSentences has the sentences for the steps of placement that change the members of a shard.
var stepSentences = map[string]string{
	"add non-voter": "node {on} gets a replica of {shard}",
	"add voter":     "node {on} gets a vote in {shard}",
	"remove":        "node {on} gives up its replica of {shard}",
	"transfer":      "node {on} takes over as the leader of {shard}",
	"split":         "{shard} is split",
}

// mapSentences has the sentences for the commands that change the cluster map; placement/command.go has their usage. {1} stands for
// the first argument, and {3…} for the third and all that follow. A key with a second word applies if that is the last argument.
var mapSentences = map[string]string{
	"SHARDS.CREATE":  "the shards are created",
	"SHARD.FOUNDED":  "shard {1} has its first leader",
	"SHARD.REPLICAS": "the replicas of shard {1} belong on the nodes {3…}",
	"SHARD.PREFER":   "node {3} is the preferred leader of shard {1}",
	"SHARD.MOVE":     "a replica of shard {1} moves from node {3} to node {4}",
	"SHARD.PIN 1":    "shard {1} is pinned to its nodes",
	"SHARD.PIN 0":    "shard {1} may move again",
	"SHARD.SPLIT":    "shard {1} is to be split at slot {3}",
	"SHARD.SPLIT 0":  "the split of shard {1} is called off",
	"SHARD.ENDED":    "shard {1} was split at slot {2}",
	"SHARD.GONE":     "shard {1}, which was split, is removed",
	"NODE.DEAD":      "node {1} is declared dead",
	"NODE.DRAIN 1":   "node {1} is drained",
	"NODE.DRAIN 0":   "node {1} is no longer drained",
	"NODE.DRAINFOR":  "node {1} is drained for a limited time",
	"NODE.UNDRAIN":   "node {1} is no longer drained",
	"NODE.LEAVE":     "node {1} leaves the cluster",
	"NODE.STATE":     "node {1} is {2}",
	"NODE.CHANGE":    "node {1} was {2}, and is now {3}",
	"LEVEL.SET":      "the feature level is raised to {1}",
	"LEVEL.AUTO 1":   "upgrades are finalized automatically",
	"LEVEL.AUTO 0":   "upgrades are finalized by hand",
	"TIER.MARKER":    "the bucket of tiered storage is recorded",
	"TIER.ADOPT":     "the objects of cluster {1} are adopted",
	"SESSION.END":    "a user has logged out of the console",
	"SETTINGS.SET":   "the cluster's setting {1} is {2}",
}

var (
	placeholder = regexp.MustCompile(`\{(\w+)(…?)\}`)
	fieldStart  = regexp.MustCompile(`(?:^| )([a-z_]+)=`)
	nodeID      = regexp.MustCompile(`^[0-9a-f]{21,40}$`) // the end of a long field is cut off
)

// shortID returns the first digits of a node's ID, as all tools show it. Other words stay as they are.
func shortID(word string) string {
	if nodeID.MatchString(word) {
		return word[:8]
	}
	return word
}

// mapChange describes a command that changes the cluster map. ok is false if it has no sentence.
func mapChange(words []string) (s string, ok bool) {
	if len(words) == 0 {
		return "", false
	}
	s = cmp.Or(mapSentences[words[0]+" "+words[len(words)-1]], mapSentences[words[0]])
	ok = s != ""
	for i := range words {
		words[i] = shortID(words[i])
	}
	s = placeholder.ReplaceAllStringFunc(s, func(p string) string {
		m := placeholder.FindStringSubmatch(p)
		switch i, _ := strconv.Atoi(m[1]); { // mapSentences has only numbers
		case i >= len(words):
			ok = false
			return ""
		case m[2] != "":
			return strings.Join(words[i:], ", ")
		default:
			return words[i]
		}
	})
	return s, ok
}

// eventFields are the names and values in the Detail of an event.
type eventFields [][2]string

// parseDetail splits "shard=2 why=it is new". Values have no quotes, so a value with " name=" in it is split too, unless it
// is that of change: this is a user's text, and comes last.
func parseDetail(detail string) (fields eventFields) {
	starts := fieldStart.FindAllStringSubmatchIndex(detail, -1)
	for i, m := range starts {
		name := detail[m[2]:m[3]]
		if name == "change" || i == len(starts)-1 {
			return append(fields, [2]string{name, detail[m[1]:]})
		}
		fields = append(fields, [2]string{name, detail[m[1]:starts[i+1][0]]})
	}
	return fields
}

// get returns the first value of a field, or "".
func (f eventFields) get(name string) string {
	i := slices.IndexFunc(f, func(field [2]string) bool { return field[0] == name })
	if i < 0 || f[i][1] == "<nil>" {
		return ""
	}
	return f[i][1]
}

// readable returns a value with its unit, or shortened.
func readable(name, value string) string {
	if n, err := strconv.ParseUint(value, 10, 64); err == nil && strings.HasSuffix(name, "bytes") {
		return Size(n)
	}
	return shortID(value)
}

// fill puts the fields into a sentence. ok is false if the sentence is empty, or names a field that is missing.
func (f eventFields) fill(sentence string) (s string, ok bool) {
	ok = sentence != ""
	s = placeholder.ReplaceAllStringFunc(sentence, func(p string) string {
		name := strings.Trim(p, "{}")
		value := f.get(name)
		switch ok = ok && value != ""; {
		case name == "shard" && value == "0":
			return "the cluster map"
		case name == "shard":
			return "shard " + value
		}
		return readable(name, value)
	})
	return s, ok
}

// step describes a step of placement, with its reason.
func (f eventFields) step(failed bool) (s string, ok bool) {
	words := strings.Fields(strings.Trim(f.get("args"), "[]"))
	if s, ok = f.fill(stepSentences[f.get("step")]); !ok {
		s, ok = mapChange(words)
	}
	// The reasons for these two only repeat them.
	if why := f.get("why"); why != "" && !slices.Contains(words, "SHARD.FOUNDED") && !slices.Contains(words, "SHARD.ENDED") {
		s += ", because " + why
	}
	if failed {
		s = "a step of placement has failed (" + s + ")"
	}
	return s, ok
}

// rest returns all fields but the error: " (shard 2, free 1.5 GiB)".
func (f eventFields) rest() string {
	var parts []string
	for _, field := range f {
		if name, value := field[0], field[1]; name != "error" && name != "err" && value != "" {
			label := strings.ReplaceAll(strings.TrimSuffix(name, "_bytes"), "_", " ")
			parts = append(parts, label+" "+readable(name, value))
		}
	}
	if parts == nil {
		return ""
	}
	return " (" + strings.Join(parts, ", ") + ")"
}
