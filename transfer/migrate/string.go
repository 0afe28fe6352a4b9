package migrate

import (
	"bytes"
	"errors"
	"slices"
	"strconv"
	"strings"

	"millrace/admin"
	"millrace/internal/base/limit"
	"millrace/internal/protocol/call"
	"millrace/stream/rdb"
)

// stringType handles strings.
type stringType struct{ noHooks }

func (stringType) holds(*rdb.Key) bool                { return true }
func (stringType) encode(k *rdb.Key) []byte           { return rdb.EncodeString(k.String) }
func (stringType) checkLine(r *record) (string, bool) { return "a value", r.Value != nil }

func (stringType) readLine(k *fileKey, r *record) error {
	if k.last != k.first {
		return k.misfit(r)
	}
	k.String, k.large = r.Value, len(r.Value) > wholeStreamBytes
	return nil
}

func (stringType) writeLines(j *lineWriter, k *rdb.Key) {
	j.line("string", object{"value": admin.Text(k.String)})
}

func (stringType) build(b *builder, k *fileKey) {
	for piece := range slices.Chunk(k.String, call.MaxBytes/2) { // few pieces, because each APPEND writes the whole string
		b.add("APPEND", b.key, string(piece))
	}
}

func (stringType) fetch(c *comparer, t *Tally, _ string, k *rdb.Key) error {
	if c.source.memoryUsage(k.Name) > 4*limit.CommandBytes { // Redis may have given a string twice the room that it needs
		return c.settle(t, string(k.Name), errTooLarge)
	}
	if err := c.fetchDump(t, k, settings{}); !errors.Is(err, errNoDump) {
		return err
	}
	text, err := c.source.do("GET", string(k.Name))
	if err != nil || text.IsNull() {
		return err
	}
	return c.loadPayload(t, k, rdb.EncodeString(text.Str), settings{})
}

// readFacts reads only the start of a string that is too large for Millrace, which is enough to show a difference.
func (stringType) readFacts(f *facts, server *pool, key string, _ depth) error {
	v, err := server.do("GETRANGE", key, "0", strconv.Itoa(limit.CommandBytes))
	f.note(v)
	return err
}

func (stringType) compare(im *Import, k *fileKey) error {
	v, err := im.target.do("GET", string(k.Name))
	if err == nil && !bytes.Equal(v.Str, k.String) {
		return errOtherValue
	}
	return err
}

func (stringType) repeatable(name string, _ []string) bool {
	return slices.Contains([]string{"SET", "SETEX", "PSETEX", "SETNX", "GETSET", "SETRANGE"}, name)
}

func (stringType) translate(r *round, name string, args []string, keys []int) error {
	if name == "PFMERGE" {
		return r.mergeSketches(args)
	}
	if !strings.HasPrefix(name, "MSET") {
		r.set(args)
		return nil
	}
	// Redis sends only commands that have had an effect, so NX was met.
	options := args[min(keys[len(keys)-1]+2, len(args)):]
	options = slices.DeleteFunc(options, func(w string) bool { return strings.EqualFold(w, "NX") })
	for _, i := range keys {
		r.set(slices.Concat([]string{"SET"}, args[i:min(i+2, len(args))], options))
	}
	return nil
}

// set makes the steps for a command that replaces a string. If the new value is too large, the old one must not stay.
// Whether it is may depend on the target's level and memory. Then the key is deleted first. If the command needs the key,
// it runs alone, and the key is deleted after a refusal.
func (r *round) set(words []string) {
	key := words[1]
	needsOld := slices.ContainsFunc(words[2:], func(w string) bool { return strings.EqualFold(w, "XX") || strings.EqualFold(w, "KEEPTTL") })
	if size := bytesOf(words); size > limit.CommandBytes || size > call.MaxBytes && !needsOld {
		r.step(key, "DEL", key)
	}
	r.addStep(key, words, needsOld && isLargeSet(words))
}

// isLargeSet reports whether a command is a SET that some targets refuse for its size.
func isLargeSet(words []string) bool {
	return strings.EqualFold(words[0], "SET") && bytesOf(words) > call.MaxBytes
}
