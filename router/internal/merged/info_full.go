package merged

import (
	"bytes"
	"slices"

	"millrace/resp"
	"millrace/router/fanout"
)

// fullGroups returns the groups of XINFO STREAM FULL, with at most count pending entries in each list; zero means all.
func (r *Request) fullGroups(summaries []resp.Value, count int64) (resp.Value, error) {
	lists := make([]resp.Value, len(summaries))
	for p, s := range summaries {
		lists[p] = *mapField(s, "groups")
	}
	pending := foldPending(count)
	consumer := folds{"seen-time": foldGreatest, "active-time": foldGreatest, "pel-count": foldSum, "pending": pending}
	groups := foldByName(folds{"pel-count": foldSum, "nacked-count": foldSum, "pending": pending, "consumers": foldByName(consumer)})(lists)
	if len(groups.Elems) == 0 {
		return groups, nil
	}
	positions, err := r.groupPositions()
	// A group that only one of the two answers has is being created or destroyed.
	groups.Elems = slices.DeleteFunc(groups.Elems, func(g resp.Value) bool {
		position, ok := positions[string(mapField(g, "name").Str)]
		for _, field := range []string{"last-delivered-id", "entries-read", "lag"} {
			*mapField(g, field) = *mapField(position, field)
		}
		return !ok
	})
	return groups, err
}

// groupPositions returns the rows of XINFO GROUPS by their names, so that both commands show the same positions.
func (r *Request) groupPositions() (map[string]resp.Value, error) {
	sub := *r
	sub.Argv, sub.Proto = [][]byte{[]byte("XINFO"), []byte("GROUPS"), r.Layout.Name}, 3
	reply, err := Funcs["xinfo|groups"](&sub)
	if err != nil {
		return nil, err
	}
	v, _, err := resp.ParseValue(reply)
	switch {
	case err != nil:
		return nil, fanout.ErrShape
	case v.IsErr():
		return nil, fanout.Refusal(v.Str)
	}
	rows := make(map[string]resp.Value, len(v.Elems))
	for _, row := range v.Elems {
		rows[string(mapField(row, "name").Str)] = row
	}
	return rows, nil
}

// foldByName joins lists of maps into one that is sorted by their field "name". It folds the maps with the same name.
func foldByName(rules folds) fold {
	return func(lists []resp.Value) resp.Value {
		byName := make(map[string][]resp.Value)
		for _, list := range lists {
			for _, m := range list.Elems {
				name := string(mapField(m, "name").Str)
				byName[name] = append(byName[name], m)
			}
		}
		var out []resp.Value
		for _, same := range byName {
			out = append(out, foldMaps(same, rules))
		}
		slices.SortFunc(out, func(a, b resp.Value) int { return bytes.Compare(mapField(a, "name").Str, mapField(b, "name").Str) })
		return resp.Array(out...)
	}
}

// foldPending joins lists of rows that begin with an ID, and keeps the first count of them; zero means all.
func foldPending(count int64) fold {
	return func(lists []resp.Value) resp.Value {
		var rows []resp.Value
		for _, list := range lists {
			rows = append(rows, list.Elems...)
		}
		rows = slices.DeleteFunc(rows, func(row resp.Value) bool { return len(row.Elems) == 0 })
		slices.SortFunc(rows, func(a, b resp.Value) int { return idInBulk(a.Elems[0]).Compare(idInBulk(b.Elems[0])) })
		if count > 0 && count < int64(len(rows)) {
			rows = rows[:count]
		}
		return resp.Array(rows...)
	}
}
