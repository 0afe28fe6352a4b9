package console

import (
	"cmp"
	"errors"

	"millrace/admin"
)

// maxExportBytes bounds a download, which is held in memory so that it is never cut short unnoticed.
const maxExportBytes = 4 << 20

var aboveStream = link{Text: "Streams", Href: href("streams")}

func streamLink(key string) link {
	return link{Text: admin.Text(key).String(), Href: href("stream", "key", key)}
}

// streamTabs links the pages of a stream to each other.
func (v *view) streamTabs(key string) {
	for _, tab := range []struct{ title, page string }{
		{"Entries", "stream"},
		{"Tail", "tail"},
		{"Scheduled", "scheduled"},
	} {
		v.Tabs = append(v.Tabs, link{Text: tab.title, Href: href(tab.page, "key", key), Current: v.r.URL.Path == href(tab.page)})
	}
}

func streamPage(v *view) error {
	key := v.param("key")
	v.Title, v.Above = admin.Text(key).String(), []link{aboveStream}
	info, err := v.conn.Stream(key)
	if err != nil {
		return err
	}
	v.streamTabs(key)
	v.Actions = append([]link{{Text: "Export", Href: href("export", "key", key)}}, v.offer(args{"key": key}, "produce", "trim", "delete-stream")...)
	var column partitionColumn
	if p := info.Partitioning; p != nil {
		column = newPartitionColumn(p.Cut)
	}
	list := browser{v, &section{ID: "entries", Head: column.head(), Empty: "No entries were found."}, key, &info, column}
	if v.continuesSearch() {
		v.add(list.s)
		list.fill()
		return nil
	}
	if !v.poll {
		v.add(list.s)
	}
	v.add(&section{ID: "info", Side: true, Live: true, Facts: append([]admin.Fact{
		{Label: "Entries", Value: admin.Number(info.Entries)}, {Label: "Ever added", Value: admin.Number(info.Added)},
		{Label: "First ID", Value: info.FirstID}, {Label: "Last ID", Value: info.LastID},
	}, info.Partitioning.Facts()...)})
	charts := v.add(&section{ID: "trends", Side: true, Live: true})
	var lag, pending int64
	groups := v.streamGroups(key, info.Groups)
	for _, g := range groups {
		lag, pending = max(lag, lagOf(&g, info.Entries)), pending+g.Pending
	}
	if int64(len(groups)) < info.Groups {
		lag = admin.UnknownLag
	}
	v.trends(charts, key, nil, lag, pending)
	v.add(&section{ID: "policy", Title: "Retention", Side: true, Live: true, Facts: info.RetentionFacts(), Actions: v.change(args{"key": key}, "retain")})
	if info.Partitioning != nil {
		v.partitions(info.Partitioning, nil)
	}
	if !v.poll { // last, because cold entries may use up the time of the page
		list.fill()
	}
	return nil
}

// lagOf returns the lag of a group in a stream with some entries. An unknown lag counts as all of them, as in the census.
func lagOf(g *admin.Group, entries int64) int64 {
	if g.Lag == admin.UnknownLag {
		return entries
	}
	return g.Lag
}

// streamGroups shows and returns the first groups of a stream, which has total of them.
func (v *view) streamGroups(key string, total int64) []admin.Group {
	s := v.add(&section{ID: "groups", Title: "Groups", Side: true, Live: true, Head: head("Group", "State", "#Lag", "#Pending"), Empty: "No group reads this stream."})
	s.Actions = v.offer(args{"key": key}, "new-group")
	groups, err := v.conn.GroupsOf(key)
	s.failed(err)
	v.conn.Complete(groups)
	for _, g := range groups {
		s.row(cell{Text: g.Name.String(), Href: href("group", "key", key, "group", string(g.Name)), Class: "name"}, stateCell(&g), figure(g.LagText()), number(g.Pending))
	}
	if total > admin.BriefElems {
		s.Links = []link{{Text: "All " + admin.Number(total) + " groups", Href: href("groups", "match", key)}}
	}
	return groups
}

// change offers an action beside the heading of the settings that it changes.
func (v *view) change(a args, action string) []link {
	links := v.offer(a, action)
	for i := range links {
		links[i].Text = "Change"
	}
	return links
}

// export sends a small stream, or one entry, as JSON lines.
func export(v *view) error {
	key, id := v.param("key"), v.param("id")
	v.Title, v.Above = "Export", []link{aboveStream, streamLink(key)}
	if _, err := v.conn.Stream(key); err != nil {
		return err // otherwise a missing stream would give an empty file
	}
	var out []byte
	for e, err := range v.conn.Replay(key, cmp.Or(id, "-"), cmp.Or(id, "+")) {
		if len(out) > maxExportBytes || errors.Is(err, admin.ErrNoReply) {
			return errors.New("the stream is too large for the console, or its shard does not answer: use millrace stream export")
		}
		if err != nil {
			return err
		}
		out = append(e.AppendJSON(out), '\n')
	}
	return v.download("entries.jsonl", out)
}

// download answers with a file that the browser saves, and never shows.
func (v *view) download(name string, content []byte) error {
	v.w.Header().Set("Content-Type", "application/octet-stream")
	v.w.Header().Set("Content-Disposition", `attachment; filename="`+name+`"`)
	v.allowWriting()
	_, _ = v.w.Write(content) // fails only if the browser is gone
	return errAnswered
}
