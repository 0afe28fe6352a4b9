package console

import (
	"fmt"
	"strings"
	"time"

	"millrace/admin"
)

// This file has the pages about copies of the cluster's data: mirrors and backups.

var mirrorTones = map[string]string{"following": good, "paused": warning, "draining": warning, "mixed": warning, admin.Stalled: bad}

func mirrorsPage(v *view) error {
	v.Title = "Mirrors"
	s := v.add(&section{ID: "mirrors", Live: true, Head: head("Mirror", "State", "Streams", "#Lag", "#Entries behind", "Source", "Actions")})
	var mirrors []admin.Mirror
	if err := v.conn.Operate(&mirrors, "MIRRORS"); err != nil {
		return err
	}
	if len(mirrors) == 0 {
		s.Notes = []note{{Text: "This cluster mirrors no other one. A mirror keeps copies of another cluster's streams, with their IDs. This command makes one:"}}
		v.add(&section{ID: "how", Code: "millrace mirror create NAME --from HOST:PORT --prefix orders:"})
	}
	for _, m := range pageOf(v, s, mirrors) {
		name := admin.Text(m.Name).String()
		if m.Problem != "" {
			s.warn(fmt.Sprintf("Mirror %s: %v", name, admin.Text(m.Problem)))
		}
		if m.Omitted != "" {
			s.warn(fmt.Sprintf("No mirror copies %v, which belongs to the streams of %s.", admin.Text(m.Omitted), name))
		}
		var offered []link
		switch m.Ordered() {
		case "following":
			offered = v.offer(args{"name": m.Name}, "pause-mirror")
		case "paused":
			offered = v.offer(args{"name": m.Name}, "resume-mirror")
		}
		s.row(code(name), toned(m.State, mirrorTones[m.State]), mirroredStreams(&m), figure(admin.Age(m.LagMS)), number(int64(m.LagEntries)),
			code(admin.Text(strings.ReplaceAll(m.From, ",", ", "))), cell{Links: offered})
	}
	return nil
}

func mirroredStreams(m *admin.Mirror) cell {
	switch {
	case m.Prefix == "":
		return text("all")
	case m.Tagged && m.Prefix[0] != '{':
		return code(admin.Text(m.Prefix + "*, {" + m.Prefix + "*"))
	}
	return code(admin.Text(m.Prefix + "*"))
}

// backupsPage shows the reports that the nodes have got. It takes no parameter, and opens no repository.
func backupsPage(v *view) error {
	v.Title = "Backups"
	b, err := v.conn.Backups()
	if err != nil {
		return err
	}
	s := v.add(&section{ID: "summary", Live: true, Tiles: backupTiles(&b, time.Now())})
	s.warn(admin.Silent(b.Missing))
	s = v.add(&section{ID: "backups", Live: true, Head: head("Time (UTC)", "ID", "#Size", "#New", "Repository")})
	s.Empty = "No backup was reported since the nodes started. There may be older ones."
	if len(b.Missing) > 0 {
		s.Empty = "The nodes that answered have no report of a backup."
	}
	for _, r := range b.Repositories {
		for _, one := range r.Backups {
			exact := time.UnixMilli(one.TimeMS).UTC().Format(time.DateTime + ".000") // as --at, a rounded time would be before the backup
			s.row(token(exact), token(one.ID.String()), figure(admin.Size(uint64(one.Bytes))), figure(admin.Size(uint64(one.NewBytes))), code(r.Address))
		}
		if int64(len(r.Backups)) < r.Total {
			s.Notes = append(s.Notes, note{Text: fmt.Sprintf("These are the newest %d of %s in %v.", len(r.Backups), admin.Counted(r.Total, "backup"), r.Address)})
		}
	}
	v.add(&section{ID: "source", Title: "The whole list", Notes: []note{{
		Text: "Nodes never open a repository. They remember its list as the last backup reported it, until all of them have restarted. " +
			"So a later prune or a damaged file does not show here. These commands ask the repository itself, on a machine that can reach it:",
	}}})
	v.add(&section{ID: "how", Code: "millrace backup list REPOSITORY\nmillrace backup verify REPOSITORY"})
	return nil
}

func backupTiles(b *admin.Backups, now time.Time) []tile {
	last, archive := tile{Label: "Last backup", Value: "None reported"}, tile{Label: "Archive", Value: "None reported"}
	if len(b.Missing) > 0 {
		last.Value, archive.Value = unknown, unknown
	}
	newestMS := int64(0)
	for _, r := range b.Repositories {
		for _, one := range r.Backups {
			newestMS = max(newestMS, one.TimeMS)
		}
	}
	if newestMS > 0 {
		last.Value = admin.Age(max(now.UnixMilli()-newestMS, 1)) + " ago"
	}
	if b.Archive == nil {
		return []tile{last, archive}
	}
	archive.Value, archive.Tone = "Up to date", good
	if b.Archive.Behind {
		archive.Value, archive.Tone = admin.Age(b.Archive.LagMS)+" behind", bad
	}
	return []tile{last, archive, {Label: "Archived until (UTC)", Value: utc(b.Archive.UntilMS)}}
}

// utc shows milliseconds since the Unix epoch, for a place whose label names the zone.
func utc(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.DateTime) }
