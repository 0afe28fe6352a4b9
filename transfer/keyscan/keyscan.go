// Package keyscan finds all keys of database 0 for a tool whose connection sees only one node.
//
// With the keyspace-scope node, SCAN leaves out the shards that other nodes lead. A question about a slot still reaches any of them.
package keyscan

import (
	"math"
	"strconv"
	"strings"

	"millrace/admin"
	"millrace/internal/format/database"
	"millrace/internal/kv"
	"millrace/resp"
)

// SeesOneNode reports whether the server that do asks is Millrace, and its SCAN covers only one node. The error is that
// of the question for the scope, which a user may not be allowed to ask.
func SeesOneNode(do func(words ...string) (resp.Value, error)) (bool, error) {
	if about, _ := do("INFO", "millrace"); !strings.Contains(string(about.Str), "cluster_id:") {
		return false, nil
	}
	if about, _ := do("INFO", "cluster"); strings.Contains(string(about.Str), "cluster_enabled:0") { // a numbered database
		return false, nil
	}
	v, err := do("CONFIG", "GET", "keyspace-scope")
	return admin.Plain(admin.Field(v, "keyspace-scope")) == "node", err
}

// BySlots calls visit with the keys of database 0 that match, one slot at a time. A page may be empty. pipeline runs commands together.
func BySlots(pipeline func(commands ...[]string) ([]resp.Value, error), match func(key string) bool, visit func(keys []string) error) error {
	const slotsAtOnce = 64
	for first := 0; first < kv.Slots; first += slotsAtOnce {
		questions := make([][]string, slotsAtOnce)
		for i := range questions {
			questions[i] = []string{"CLUSTER", "GETKEYSINSLOT", strconv.Itoa(first + i), strconv.Itoa(math.MaxInt32)}
		}
		slots, err := pipeline(questions...)
		if err != nil {
			return err
		}
		for _, slot := range slots {
			if slot.IsErr() {
				return admin.Refusal(slot.Str)
			}
			var keys []string
			for _, key := range slot.Elems {
				if database.Of(key.Str) == 0 && match(string(key.Str)) {
					keys = append(keys, string(key.Str))
				}
			}
			if err := visit(keys); err != nil {
				return err
			}
		}
	}
	return nil
}
