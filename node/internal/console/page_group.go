package console

import (
	"cmp"
	"fmt"
	"slices"

	"millrace/admin"
	"millrace/admin/figures"
)

// pendingRows is the number of pending entries on a page. Each costs a command for its fields.
const pendingRows = 20

func groupPage(v *view) error {
	key, name := v.param("key"), v.param("group")
	v.Title, v.Above = admin.Text(name).String(), []link{aboveStream, streamLink(key)}
	g, err := v.conn.Group(key, name)
	if err != nil {
		return err
	}
	v.Actions = v.offer(args{"key": key, "group": name}, "reset", "delete-group")
	s := v.add(&section{ID: "info", Live: true, Tiles: []tile{
		{Label: "Lag", Value: g.LagText()}, {Label: "Lag age", Value: g.LagAgeText()}, {Label: "Pending", Value: admin.Number(g.Pending)},
		{Label: "Oldest pending", Value: oldestPending(&g.Group)}, {Label: "Position", Value: g.Position, Tone: "small"},
	}})
	if g.Retry.DeadLetter != "" {
		s.Tiles = slices.Insert(s.Tiles, 4, deadTile(&g.Group))
	}
	if a := figures.Advise(&g); a.Cause != "" {
		s.warn(a.Cause + " " + a.Remedy)
		s.Notes = append(s.Notes, note{"code", a.Command})
	}
	if g.WaitingPartitions > 0 {
		s.warn("The group waits in " + admin.Counted(int64(g.WaitingPartitions), "new partition") + ", until it has caught up in the older ones.")
		if g.Ordered != "" || g.Fair != "" {
			s.warn("An ordered or fair group must also acknowledge their entries first. Look at its oldest pending entry.")
		}
	}
	if g.FilterFailures > 0 {
		s.warn("The filter has failed on " + admin.Counted(g.FilterFailures, "entry") + ".")
	}
	if g.Missed > 0 {
		s.warn("The group has missed " + admin.Counted(g.Missed, "entry") + ", trimmed or expired.")
	}
	if g.Keyless > 0 {
		s.warn(fmt.Sprintf("The group has met %s without the field %v. All such entries share one key.", admin.Counted(g.Keyless, "entry"), cmp.Or(g.Ordered, g.Fair)))
	}
	v.trends(s, key, &g.Name, g.Lag, g.Pending)
	v.add(&section{ID: "state", Side: true, Live: true, Tiles: []tile{{Label: "State", Value: figures.GroupState(&g.Group), Tone: stateTone(&g.Group)}}})
	v.add(&section{ID: "policy", Title: "Retry policy", Side: true, Live: true, Facts: g.Retry.Facts(), Actions: v.change(args{"key": key, "group": name}, "retry")})
	if g.Ordered != "" {
		v.add(&section{ID: "order", Title: "Order", Side: true, Live: true, Facts: []admin.Fact{
			{Label: "Ordered by", Value: g.Ordered.String()}, {Label: "Parked", Value: admin.Number(g.Parked)},
		}})
	}
	if g.Fair != "" || g.MaxPending > 0 || g.RateLimit > 0 {
		v.add(&section{ID: "limits", Title: "Limits", Side: true, Live: true, Facts: limitFacts(g.Group)})
	}
	s = v.add(&section{ID: "consumers", Title: "Consumers", Live: true, Head: head("Consumer", "#Pending", "#Idle", "Actions"), Empty: "No consumer has read yet."})
	consumers, err := v.conn.Consumers(key, name)
	if !s.failed(err) && g.Consumers > admin.BriefElems {
		s.warn(fmt.Sprintf("These are %d of %s consumers: millrace consumer list shows all.", len(consumers), admin.Number(g.Consumers)))
	}
	for _, c := range consumers {
		actions := v.offer(args{"key": key, "group": name, "consumer": string(c.Name)}, "delete-consumer")
		s.row(code(c.Name), number(c.Pending), figure(admin.Age(max(c.IdleMS, 1))), cell{Links: actions})
	}
	if v.conn.Partitioned(key) {
		if info, err := v.conn.Stream(key); !s.failed(err) && info.Partitioning != nil {
			v.partitions(info.Partitioning, &g.Name)
		}
	}
	if !v.poll { // these rows must not move under the pointer
		v.pending(key, name)
		if dead := string(g.Retry.DeadLetter); dead != "" {
			v.deadLetters(key, name, dead)
		}
	}
	return nil
}

// limitFacts describes the limits of a group, without the facts that the page has elsewhere.
func limitFacts(g admin.Group) []admin.Fact {
	g.Ordered, g.WaitingPartitions, g.Missed = "", 0, 0
	g.Keyless = 0
	g.FilterFailures = 0
	return g.OrderFacts()
}

// oldestPending returns the age of a group's oldest pending entry. It comes from the census, which may lack the group.
func oldestPending(g *admin.Group) string {
	if g.Pending > 0 && g.OldestPendingMS == 0 {
		return unknown
	}
	return admin.Age(g.OldestPendingMS)
}

func (v *view) pending(key, group string) {
	s := v.add(&section{ID: "pending", Title: "Pending entries", Head: entryHead("Consumer", "Idle", "Deliveries"), Empty: "No entry is pending."})
	list, err := v.conn.Pending(key, group, cmp.Or(v.param("from"), "-"), pendingRows+1)
	s.failed(err)
	var away error // of the first entry that was not given in time; each further one would wait as long
	for _, p := range list {
		if s.full(pendingRows) {
			s.Links = []link{{Text: "Next", Href: v.here("from", p.ID)}}
			return
		}
		cells := []cell{text(cmp.Or(p.Consumer, "-")), text(admin.Age(p.IdleMS)), deliveries(p.Deliveries)}
		if p.State == "spent" {
			cells[0] = toned("given up", bad) // its last consumer no longer works on it
		}
		var found []admin.Entry
		if err = away; err == nil {
			found, err = v.conn.Range(key, p.ID, p.ID, 1)
		}
		if admin.Refused(err, "TRYAGAIN") {
			away = err
		}
		var row *entryRow
		if len(found) > 0 {
			row = newEntryRow(key, &found[0], cells...)
		} else {
			row = newEntryRow("", &admin.Entry{ID: p.ID}, cells...)
			if row.Missing = "The entry was deleted."; err != nil {
				row.Missing = sentence(err)
			}
		}
		row.Actions = v.offer(args{"key": key, "group": group, "id": p.ID}, "ack", "nack", "claim")
		s.Entries = append(s.Entries, row)
	}
}
