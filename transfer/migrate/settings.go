package migrate

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"millrace/admin"
	"millrace/internal/format/timeunit"
	"millrace/resp"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
)

// limitOptions are the options of XCFGSET by which a stream deletes or refuses entries, as XINFO names them.
var limitOptions = slices.Concat(protocol.TrimOptions, []string{"full-bytes"})

// groupOptions are the options of XGROUP CFGSET, as XINFO names them.
var groupOptions = []string{"ack-timeout", "backoff", "max-deliveries", "dead-letter", "dead-pause", "filter", "paused", "max-pending", "rate", "key-pending"}

// withoutLocal is the kind of the Count of streams that have a local limit at the source. A copy without one needs more disk.
const withoutLocal = "streams whose local limits are not copied"

// settings are the properties of a stream that only Millrace has. The zero value has none.
type settings struct {
	policy resp.Value   // the reply to XINFO STREAM key POLICY
	groups []resp.Value // the rows of XINFO GROUPS key POLICY
	// local has the LOCAL options of XCFGSET that the key has in the target. Those of a source are never copied,
	// because each cluster has its own disks, and may have no bucket.
	local []string
	// keepsAcked says that an inherited TRIM-REFS ACKED counts as the stream's own; see protocol.NeedsAcked.
	keepsAcked bool
}

// readSettings returns the settings of a stream. There are none if key is no stream, or if the server has no policies.
func readSettings(server *pool, key string) (settings, error) {
	var replies []resp.Value
	err := server.with(func(c *admin.Conn) (err error) {
		replies, err = c.Pipeline([]string{"XINFO", "STREAM", key, "POLICY"}, []string{"XINFO", "GROUPS", key, "POLICY"})
		if err = cmp.Or(err, firstRefusal(replies)); admin.Refused(err, "ERR", "WRONGTYPE") {
			replies, err = make([]resp.Value, 2), nil // an error would cost the connection
		}
		return err
	})
	if err != nil {
		return settings{}, err
	}
	return settings{policy: replies[0], groups: replies[1].Elems}, nil
}

// known reports whether a server has answered with settings.
func (s settings) known() bool { return len(s.policy.Elems) > 0 }

// number returns a counter of the policy.
func (s settings) number(name string) int64 { return admin.Field(s.policy, name).Int }

// own returns the value that XCFGSET has given to an option, with its unit, or DEFAULT.
func (s settings) own(option string) string {
	if !slices.Contains(texts(admin.Field(s.policy, "own").Elems), option) {
		return "DEFAULT"
	}
	return timeunit.Explicit(option, cmp.Or(field(s.policy, option), "OFF"))
}

// limits returns the command that sets all limits of the stream at key, and so ends a holdPolicy.
func (s settings) limits(key string) []string {
	words := []string{"XCFGSET", key}
	for _, option := range limitOptions {
		words = append(words, option, s.own(option))
	}
	if value := s.own(protocol.DeleteEmpty); value != "DEFAULT" { // a cluster below level.EmptyStreamsGo refuses even DEFAULT
		words = append(words, protocol.DeleteEmpty, value)
	}
	return words
}

// localLimits returns the LOCAL options that XCFGSET has given to the stream, each with its value.
func (s settings) localLimits() (words []string) {
	for _, option := range []string{"local-maxbytes", "local-maxage"} {
		if value := s.own(option); value != "DEFAULT" {
			words = append(words, option, value)
		}
	}
	return words
}

// tiers reports whether a local limit is in force.
func (s settings) tiers() bool { return s.number("local-maxbytes") > 0 || s.number("local-maxage") > 0 }

// mayTier reports whether a copy of the stream can have a local limit.
func (s settings) mayTier() bool {
	return field(s.policy, "compact") == "" && field(s.policy, "compact-suspended") == "" && s.number("expiring") == 0
}

// others returns the commands that give the other settings to the stream at key.
func (s settings) others(key string) (commands [][]string) {
	if by := cmp.Or(field(s.policy, "compact"), field(s.policy, "compact-suspended")); by != "" {
		commands = append(commands, []string{"XCFGSET", key, "COMPACT", by})
	}
	if s.own("trim-refs") != "DEFAULT" || s.keepsAcked {
		commands = append(commands, []string{"XCFGSET", key, "TRIM-REFS", field(s.policy, "trim-refs")})
	}
	for _, g := range s.groups {
		var options []string
		for _, option := range groupOptions {
			if value := field(g, option); value != "" && (option != "paused" || value == "YES") {
				options = append(options, option, timeunit.Explicit(option, value))
			}
		}
		if options != nil {
			commands = append(commands, append([]string{"XGROUP", "CFGSET", key, field(g, "name")}, options...))
		}
	}
	if fence := field(s.policy, "fence"); fence != "" {
		commands = append(commands, []string{"XFENCE", key, fence})
	}
	return commands
}

// same reports whether commands have set the same for two streams. The rules of stream-policies do not count.
func (s settings) same(other settings) bool {
	return slices.Equal(s.limits(""), other.limits("")) && slices.EqualFunc(s.others(""), other.others(""), slices.Equal)
}

// of returns s without the policies of groups that a stream lacks.
func (s settings) of(stream *rdb.Stream) settings {
	names := make(map[string]bool)
	for _, g := range stream.Groups {
		names[string(g.Name)] = true
	}
	s.groups = slices.DeleteFunc(slices.Clone(s.groups), func(g resp.Value) bool { return !names[field(g, "name")] })
	return s
}

// lacksRuleOf reports whether a rule is in force at the source, but not in s.
func (s settings) lacksRuleOf(source settings) bool {
	return slices.ContainsFunc(append([]string{"trim-refs", protocol.DeleteEmpty}, limitOptions...), func(option string) bool {
		value := field(source.policy, option)
		return value != "" && value != "DELREF" && value != field(s.policy, option)
	})
}

// rules describes the options by which the stream deletes or refuses entries, and where they come from. It is empty without any.
func (s settings) rules() string {
	var rules []string
	for _, option := range limitOptions {
		if value := field(s.policy, option); value != "" {
			origin := "XCFGSET"
			if s.own(option) == "DEFAULT" {
				origin = "stream-policies"
			}
			rules = append(rules, strings.ToUpper(option)+" "+value+" from "+origin)
		}
	}
	if field(s.policy, "compact") != "" {
		rules = append(rules, "COMPACT from XCFGSET")
	}
	return strings.Join(rules, ", ")
}

// holdPolicy creates an empty stream in the target for which the rules of stream-policies are off. So they meet a large
// stream when it is whole, as they meet one from RESTORE. Otherwise FULL-BYTES would refuse the rest of its entries,
// a trim would delete entries before their groups hold them, and TRIM-MAXAGE would count from the import.
func (im *Import) holdPolicy(key string) error {
	off := []string{"XCFGSET", key}
	for _, option := range limitOptions {
		off = append(off, option, "OFF")
	}
	const group = positionPrefix // only a group can create a stream and leave no trace
	create := forOrdinaryStream([]string{"XGROUP", "CREATE", key, group, "0", "MKSTREAM"})
	if _, err := im.target.do(create...); err != nil && !admin.Refused(err, "BUSYGROUP") {
		return err
	}
	knows, err := im.knowsDeleteEmpty(key)
	if err != nil {
		return err
	}
	if knows { // otherwise the stream could go before its first entry, and these options with it
		off = append(off, protocol.DeleteEmpty, "OFF")
	}
	_, err = im.target.doAll(off, []string{"XGROUP", "DESTROY", key, group})
	return err
}

// firstTimeMS is the beginning of 2001. The server takes no smaller number in an ID for a time.
const firstTimeMS = 978_307_200_000

// recountAges makes TRIM-MAXAGE count from the times in the IDs, for the streams that commands have filled. The server
// counts from the XADD if that names an ID of the past, and an import may repeat an XADD years after the source has run it.
func (im *Import) recountAges() error {
	return im.target.eachStream(im.Match, func(key string) error {
		if im.source != nil && !im.source.slots.has(key) || !im.replay.mayHaveFilled(key) {
			return nil
		}
		s, err := readSettings(im.target, key)
		if err != nil || field(s.policy, "trim-maxage") == "" {
			return keyError(key, err)
		}
		if im.source != nil { // a stream that only the cluster has keeps its ages
			if there, err := im.source.do("EXISTS", key); err != nil || there.Int == 0 {
				return keyError(key, err)
			}
		}
		about, err := im.target.do("XINFO", "STREAM", key)
		first, last := idOf(admin.Field(about, "recorded-first-entry-id")), idOf(admin.Field(about, "last-generated-id"))
		if first.MS >= firstTimeMS && last.MS <= uint64(time.Now().UnixMilli()) {
			// The server looks at the IDs when a stream gets the rule.
			_, err = im.target.doAll([]string{"MULTI"},
				[]string{"XCFGSET", key, "TRIM-MAXAGE", "OFF"}, []string{"XCFGSET", key, "TRIM-MAXAGE", s.own("trim-maxage")}, []string{"EXEC"})
		}
		if vanished(err) {
			return nil
		}
		return keyError(key, err)
	})
}

// warnOfPolicies logs once that the target may delete imported entries. A user who may not ask gets no warning.
func (im *Import) warnOfPolicies() {
	if _, before := im.warned.LoadOrStore(policiesSetting, true); before {
		return
	}
	if rules, _ := im.targetPolicies(); rules != "" {
		im.Log.Warn("the cluster has stream-policies, which apply to imported streams too", "rules", admin.Text(rules))
	}
}

// hashScheduled returns a hash of the delayed and repeating entries of a stream, or 0 if there are none.
func (s settings) hashScheduled(server *pool, key string) (hash uint64, err error) {
	for after := []string(nil); s.number("scheduled") > 0; {
		page, err := server.do(append([]string{"XSCHED", "LIST", key, "COUNT", "100"}, after...)...)
		if err != nil || len(page.Elems) == 0 {
			return hash, err
		}
		hash = hashReplies(hash, page.Elems)
		after = []string{"AFTER", admin.Plain(page.Elems[len(page.Elems)-1].Elems[0])}
	}
	return 0, nil
}
