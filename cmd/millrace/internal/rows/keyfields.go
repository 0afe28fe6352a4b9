package rows

import (
	"fmt"
	"slices"
	"strings"

	"millrace/admin"
)

// KeyFields warns of rows that lack the field by which a stream is partitioned, or by which one of its groups is ordered or fair.
type KeyFields struct {
	fields []keyField
	note   func(text string)
}

type keyField struct {
	name    string
	purpose string // what the field is for, and the effect of its absence
	lacking int64  // rows
}

// NewKeyFields asks for the key fields of the stream key. It finds none if the stream is missing, or if the user may not ask.
func NewKeyFields(c *admin.Conn, key string, note func(text string)) *KeyFields {
	k := &KeyFields{note: note}
	if c.Partitioned(key) {
		info, _ := c.Do("XPART", "INFO", key)
		k.expect(admin.Field(info, "field").Str, "the stream is partitioned; all such entries go to one partition")
	}
	groups, _ := c.Do("XINFO", "GROUPS", key, "POLICY")
	for _, g := range groups.Elems {
		if !admin.Field(g, "filter").IsNull() {
			continue // the filter may well pass over the entries without the field
		}
		group := "the group " + admin.Text(admin.Field(g, "name").Str).String()
		k.expect(admin.Field(g, "ordered").Str, group+" is ordered; it delivers such entries one at a time")
		k.expect(admin.Field(g, "fair").Str, group+" is fair; all such entries share one key")
	}
	return k
}

// expect adds a field, unless it is empty or known.
func (k *KeyFields) expect(name []byte, purpose string) {
	known := slices.ContainsFunc(k.fields, func(f keyField) bool { return f.name == string(name) })
	if len(name) > 0 && !known {
		k.fields = append(k.fields, keyField{name: string(name), purpose: purpose})
	}
}

// Check counts row for each field that it lacks. It warns at once of the first such row, because a pipe may never end.
func (k *KeyFields) Check(row Row) {
	for i := range k.fields {
		f := &k.fields[i]
		found := row.fieldLike(f.name)
		if found == f.name {
			continue
		}
		f.lacking++
		if f.lacking > 1 {
			continue
		}
		subject := "the entry"
		if row.Line > 0 {
			subject = fmt.Sprint("line ", row.Line)
		}
		if found != "" {
			subject += fmt.Sprintf(" has %q but", found)
		}
		k.note(fmt.Sprintf("warning: %s lacks the field %q, by which %s", subject, f.name, f.purpose))
	}
}

// Summarize gives the totals that the warnings of Check have not told.
func (k *KeyFields) Summarize() {
	for _, f := range k.fields {
		if f.lacking > 1 {
			k.note(fmt.Sprintf("warning: %s lack the field %q", admin.Counted(f.lacking, "row"), f.name))
		}
	}
}

// fieldLike returns name if r has that field. Otherwise it returns a field that differs only in case or in outer spaces, or "".
func (r Row) fieldLike(name string) (similar string) {
	for pair := range slices.Chunk(r.Words, 2) {
		if pair[0] == name {
			return name
		}
		if strings.EqualFold(strings.TrimSpace(pair[0]), name) {
			similar = pair[0]
		}
	}
	return similar
}
