package migrate

import (
	"slices"
	"strconv"
	"time"

	"millrace/admin"
	"millrace/resp"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// DELETE-EMPTY deletes streams of the target while an import runs. This file keeps a stream that is being built from that, and tells
// a stream that the option has deleted from one that is missing.

// knowsDeleteEmpty reports whether the target has the option DELETE-EMPTY. It asks the stream key, and is false if that is missing.
func (im *Import) knowsDeleteEmpty(key string) (bool, error) {
	s, err := readSettings(im.target, key)
	if admin.Refused(err, "NOPERM") {
		return false, nil
	}
	return slices.ContainsFunc(s.policy.Elems, func(v resp.Value) bool { return string(v.Str) == protocol.DeleteEmpty }), err
}

// compareMissingStream returns the verdict on a stream that only the source has.
func (c *comparer) compareMissingStream(key string) (verdict, error) {
	policies, _ := c.targetPolicies()
	options := protocol.RuleFor(policies, c.storedName([]byte(key)))
	var there settings
	var err error
	if c.fromMillrace {
		if there, err = readSettings(c.source.pool, key); err != nil {
			return verdict{}, err
		}
	}
	for _, own := range texts(admin.Field(there.policy, "own").Elems) {
		options[own] = field(there.policy, own)
	}
	isKept := there.partitioned() || there.number("scheduled") > 0 || there.number("fence") > 0
	if _, deletes := limitOf(options, protocol.DeleteEmpty); !deletes || isKept {
		return onlyAtSource, nil
	}
	about, err := c.source.do("XINFO", "STREAM", key)
	if vanished(err) {
		return onlyAtSource, nil
	}
	if err != nil || admin.Field(about, "groups").Int > 0 {
		return onlyAtSource, err
	}
	last := idOf(admin.Field(about, "last-generated-id"))
	if admin.Field(about, "length").Int > 0 && !trimsAll(options, last, time.Now()) {
		return onlyAtSource, nil
	}
	return verdict{kind: retained}, nil
}

// trimsAll reports whether some options have deleted all entries of a stream without groups, whose last ID is last.
func trimsAll(options protocol.Options, last streamid.ID, now time.Time) bool {
	if options["trim-refs"] == "ACKED" {
		return false // the entries wait for the first group
	}
	ageMS, ages := limitOf(options, "trim-maxage")
	isTooOld := ages && last.MS >= firstTimeMS && last.MS < uint64(now.UnixMilli()-ageMS)
	return isTooOld || options["trim-maxlen"] == "0"
}

// limitOf returns the number of an option, and whether it has one.
func limitOf(options protocol.Options, name string) (int64, bool) {
	n, err := strconv.ParseInt(options[name], 10, 64)
	return n, err == nil
}
