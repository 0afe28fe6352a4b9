package merged

import (
	"cmp"
	"slices"

	"millrace/resp"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A fold makes one value of those that the partitions have for a field. It gets at least one.
type fold func(values []resp.Value) resp.Value

// folds holds a fold for some fields of a map.
type folds map[string]fold

// foldMaps returns a map with the fields of the first one. A field without a fold keeps its value.
func foldMaps(all []resp.Value, rules folds) resp.Value {
	out, values := resp.Map(slices.Clone(all[0].Elems)...), make([]resp.Value, len(all))
	for name, rule := range rules {
		for i, m := range all {
			values[i] = *mapField(m, name)
		}
		*mapField(out, name) = rule(values)
	}
	return out
}

// foldPolicies is foldMaps for the replies to XINFO … POLICY. It also adds up keyless, which a partition leaves out if it is zero.
func foldPolicies(all []resp.Value, rules folds) resp.Value {
	out := foldMaps(all, rules)
	var sum int64
	for _, policy := range all {
		sum += mapField(policy, "keyless").Int
	}
	if field := mapField(out, "keyless"); !field.IsNull() {
		*field = resp.Int(sum)
	} else if sum > 0 {
		out.Elems = append(out.Elems, resp.BulkString("keyless"), resp.Int(sum))
	}
	return out
}

// mapField returns the value of a field of the map m. If m lacks the field, it returns a null that is no part of m.
func mapField(m resp.Value, name string) *resp.Value {
	for i := 0; i+1 < len(m.Elems); i += 2 {
		if string(m.Elems[i].Str) == name {
			return &m.Elems[i+1]
		}
	}
	return new(resp.Null())
}

// foldSum returns the sum, or null if one of the numbers is not known.
func foldSum(values []resp.Value) resp.Value {
	sum := int64(0)
	for _, v := range values {
		if v.IsNull() {
			return v
		}
		sum += v.Int
	}
	return resp.Int(sum)
}

func foldGreatest(values []resp.Value) resp.Value {
	return slices.MaxFunc(values, func(a, b resp.Value) int { return cmp.Compare(a.Int, b.Int) })
}

// foldLongest returns the greatest duration, or null if one of them is not known.
func foldLongest(values []resp.Value) resp.Value {
	if slices.ContainsFunc(values, func(v resp.Value) bool { return v.IsNull() }) {
		return resp.Null()
	}
	return foldGreatest(values)
}

// foldEarliest returns the least number, or null if all values are null.
func foldEarliest(values []resp.Value) resp.Value {
	least := resp.Null()
	for _, v := range values {
		if !v.IsNull() && (least.IsNull() || v.Int < least.Int) {
			least = v
		}
	}
	return least
}

// foldYes returns YES if one of the values is YES.
func foldYes(values []resp.Value) resp.Value {
	return values[max(slices.IndexFunc(values, func(v resp.Value) bool { return string(v.Str) == "YES" }), 0)]
}

// foldHeldBy returns the reason that holds up most of a group.
func foldHeldBy(values []resp.Value) resp.Value {
	sum := ""
	for _, v := range values {
		sum = protocol.SumHeldBy(sum, string(v.Str))
	}
	return resp.BulkString(sum)
}

// shownHeldBy returns a sum of foldHeldBy, or the value of a single partition, as clients know it.
func shownHeldBy(values []resp.Value) resp.Value {
	if sum := string(values[0].Str); sum == "" || sum == protocol.HeldByNothing {
		return resp.Null()
	}
	return values[0]
}

// foldID returns the greatest or the least of the IDs that are not 0-0.
func foldID(least bool) fold {
	return func(values []resp.Value) resp.Value {
		best := values[0]
		for _, v := range values {
			if id := idInBulk(v); !id.IsZero() && (idInBulk(best).IsZero() || id.Less(idInBulk(best)) == least) {
				best = v
			}
		}
		return best
	}
}

// idInBulk returns the ID in a reply of a shard, or 0-0.
func idInBulk(v resp.Value) streamid.ID {
	id, _ := protocol.ParseReadID(v.Str)
	return id
}
