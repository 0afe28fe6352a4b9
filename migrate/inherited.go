package migrate

import (
	"slices"

	"millrace/internal/state/streams"
	"millrace/stream/rdb"
)

// An option that a stream has from stream-policies is no part of its copy: the copy follows the rules of its own cluster.

const policiesSetting = "stream-policies"

// lostRule follows LeftOut in the kind of the Count of streams to which the target gives no option for an inherited one.
const lostRule = "a stream's retention from the stream-policies of the source"

// targetPolicies returns the stream-policies of the target. known is false if the user may not ask.
func (im *Import) targetPolicies() (text string, known bool) {
	v, err := im.target.do("CONFIG", "GET", policiesSetting)
	return field(v, policiesSetting), err == nil
}

// inherit prepares the stream s for a cluster that gives it the options of rule, and reports whether that lacks an option that s has inherited.
// An inherited TRIM-REFS ACKED becomes the stream's own if a limit would otherwise delete the entries that its groups still need.
func inherit(s *rdb.Stream, rule streams.Options) (lacks bool, err error) {
	own, inherited := streams.RetentionOf(s), streams.InheritedBy(s)
	trims := func(option string) bool {
		value, isOwn := own[option]
		if !isOwn {
			value = rule[option]
		}
		return value != "" && value != "OFF"
	}
	losesGuard := inherited["trim-refs"] == "ACKED" && rule["trim-refs"] != "ACKED"
	if losesGuard && slices.ContainsFunc(trimOptions, trims) {
		own["trim-refs"] = "ACKED"
		delete(inherited, "trim-refs")
		if err := streams.SetRetention(s, own); err != nil {
			return false, err
		}
	}
	for option, value := range inherited {
		isDefault := value == "OFF" || value == "DELREF"
		lacks = lacks || !isDefault && rule[option] == ""
	}
	return lacks, nil
}
