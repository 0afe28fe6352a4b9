package console

import "millrace/admin"

// tierPage shows the bucket of tiered storage. It reads no segment.
func tierPage(v *view) error {
	v.Title = "Tiered storage"
	t, err := v.conn.Tier()
	if admin.Refused(err, "ERR tiered storage is not configured") {
		v.add(&section{ID: "none", Notes: []note{{Text: "This cluster has no bucket. With one, a stream keeps its newest entries on the disks and the others in the bucket. " +
			"Start all nodes with --tier, and give the stream a local limit:"}}})
		v.add(&section{ID: "how", Code: "millrace retention set STREAM --local-size 256MiB"})
		return nil
	}
	if err != nil {
		return err
	}
	s := v.add(&section{ID: "summary", Live: true, Facts: t.Facts()})
	for _, p := range t.Problems() {
		s.warn(p.Text)
	}
	for _, gap := range t.Gaps {
		s.warn(gap)
	}
	s = v.add(&section{ID: "nodes", Title: "Nodes, since their start", Live: true})
	s.Head = head("Node", "State", "#Waiting streams", "#Uploads", "#Uploaded", "#Failed", "#Deleted", "#Fetched", "#Cache")
	for _, n := range t.Nodes {
		tone := good
		if n.State() != "ok" {
			tone = bad
		}
		s.row(token(short(n.Node)), toned(n.State(), tone), number(n.Waiting), number(n.Uploads), size(n.UploadedBytes), number(n.UploadFailures),
			number(n.Deleted), size(n.FetchedBytes), size(n.CacheBytes))
		if n.LastError != "" {
			s.warn("The last upload or deletion of node " + short(n.Node) + " has failed: " + n.LastError.String())
		}
	}
	s = v.add(&section{ID: "holds", Title: "Holds", Live: true, Head: head("Hold", "Period", "Note"), Empty: "No backup or restore holds segments back."})
	if len(t.Gaps) > 0 {
		s.Empty = "No hold is known."
	}
	for _, h := range pageOf(v, s, t.Holds) {
		s.row(code(h.Name), text(h.Period()), text(h.Note))
	}
	return nil
}
