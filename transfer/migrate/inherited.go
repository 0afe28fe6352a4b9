package migrate

import (
	"millrace/internal/format/database"
	"millrace/stream/protocol"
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

// storedName returns the name that stream-policies see for a key of the target.
func (im *Import) storedName(key []byte) []byte { return database.Number(im.Into).Key(key) }

// ownAcked adds TRIM-REFS ACKED to the options of s.
func ownAcked(s *rdb.Stream) error {
	own := protocol.RetentionOf(s)
	own["trim-refs"] = "ACKED"
	return protocol.SetRetention(s, own)
}

// inherit prepares the stream s for a cluster that gives it the options of rule, and reports whether these lack one that s has inherited.
func inherit(s *rdb.Stream, rule protocol.Options) (lacks bool, err error) {
	inherited := protocol.InheritedBy(s)
	if inherited["trim-refs"] == "ACKED" && protocol.NeedsAcked(protocol.RetentionOf(s), rule) {
		delete(inherited, "trim-refs")
		if err := ownAcked(s); err != nil {
			return false, err
		}
	}
	for option, value := range inherited {
		isDefault := value == "OFF" || value == "DELREF"
		lacks = lacks || !isDefault && rule[option] == ""
	}
	return lacks, nil
}

// inheritsAcked reports whether stream-policies give the stream TRIM-REFS ACKED.
func (s settings) inheritsAcked() bool {
	return field(s.policy, "trim-refs") == "ACKED" && s.own("trim-refs") == "DEFAULT"
}

// keepingAcked is inherit for the settings of a stream that inheritsAcked.
func (s settings) keepingAcked(rule protocol.Options) settings {
	own := protocol.Options{}
	for _, option := range protocol.TrimOptions {
		if value := s.own(option); value != "DEFAULT" {
			own[option] = value
		}
	}
	s.keepsAcked = protocol.NeedsAcked(own, rule)
	return s
}
