package console

import (
	"fmt"

	"millrace/admin"
	"millrace/admin/figures"
)

// usagePage shows the scripts, keys and databases that use the cluster most, as far as the user may ask for them.
func usagePage(v *view) error {
	v.Title = "Usage"
	if v.may("MILLRACE", "DATABASES") && !v.poll { // a request may make the nodes flush
		databasesSection(v)
	}
	hotKeysSection(v)
	if v.may("MILLRACE", "SCRIPTS") {
		scriptsSection(v)
	}
	return nil
}

func scriptsSection(v *view) {
	s := v.add(&section{ID: "scripts", Title: "Scripts by cost", Live: true})
	scripts, err := figures.ReadScripts(v.conn)
	if s.failed(err) {
		return
	}
	s.Head = head("SHA-1", "#Calls", "#Cost", "#Time", "#Over budget", "#Errors", "Beginning")
	gaps := figures.MissingNodes(scripts.Missing)
	s.Hint, s.Empty = scripts.Since(), emptyUnless(gaps, "No call of a script has been counted.")
	s.warn(gaps)
	for _, r := range pageOf(v, s, scripts.Rows) {
		refusals := number(r.OverBudget)
		if r.OverBudget > 0 {
			refusals.Class += " " + bad
		}
		s.row(token(fmt.Sprintf("%.8s", r.SHA)), number(r.Calls), number(r.Cost), figure(admin.Seconds(r.Seconds)), refusals, number(r.Errors), code(r.Excerpt))
	}
	if others := scripts.Others(); others != "" {
		s.Links = append(s.Links, link{Text: others})
	}
}

func hotKeysSection(v *view) {
	s := v.add(&section{ID: "hotkeys", Title: "Hottest keys of the last minute, from samples", Live: true})
	hot, err := v.conn.HotKeys()
	if s.failed(err) {
		return
	}
	s.Head = head("Key", "#Database", "#Calls/s", "#Slot", "#Shard")
	gaps := figures.MissingNodes(hot.Missing)
	s.Empty = emptyUnless(gaps, "No key that you may read has more than a few calls a second.")
	s.warn(gaps)
	for _, k := range hot.Rows {
		s.row(code(figures.HotKeyName(&k)), number(int64(k.DB)), figure(admin.Rate(k.Rate)), figure(fmt.Sprint(k.Slot)), figure(fmt.Sprint(k.Shard)))
	}
}

func databasesSection(v *view) {
	s := v.add(&section{ID: "databases", Title: "Databases"})
	dbs, err := v.conn.Databases()
	if s.failed(err) {
		return
	}
	s.Head = head("Database", "#Keys", "#One copy on disk, estimated")
	gaps := figures.MissingShards(dbs.Missing)
	s.Empty = emptyUnless(gaps, "No database has a key.")
	s.warn(gaps)
	for _, d := range dbs.Rows {
		s.row(text(d.DB), number(d.Keys), figure(figures.DatabaseSize(&d)))
	}
}

// emptyUnless returns the text of a table without rows: none, unless the figures have gaps.
func emptyUnless(gaps, none string) string {
	if gaps != "" {
		return "Nothing is known."
	}
	return none
}
