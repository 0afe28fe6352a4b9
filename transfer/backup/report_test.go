package backup

import (
	"testing"

	"millrace/admin"
)

// Each backup tells the nodes the whole list of its repository, so the list comes back after a restart.
func TestBackupsAreReported(t *testing.T) {
	t.Parallel()
	n, dir := newTestNode(t), t.TempDir()
	source, r := Source{Nodes: []Dialer{n.dial}}, must(Init(t.Context(), directory(dir), nil))
	n.start()
	first := must(r.Create(t.Context(), source))
	n.stop()
	c := n.start()
	if b := must(c.Backups()); len(b.Repositories) != 0 {
		t.Errorf("after a restart: %+v", b)
	}
	second := must(r.Create(t.Context(), source))
	b := must(c.Backups())
	if len(b.Repositories) != 1 || len(b.Repositories[0].Backups) != 2 {
		t.Fatalf("%+v", b)
	}
	got, want := b.Repositories[0], admin.ReportedBackup{ID: admin.Text(second.ID), TimeMS: second.Time.UnixMilli(), Bytes: second.Bytes, NewBytes: second.NewBytes}
	if string(got.Address) != dir || got.Total != 2 || got.Backups[0] != want || string(got.Backups[1].ID) != first.ID {
		t.Errorf("%+v", got)
	}
	must(c.Do("MILLRACE", "BACKUP", "REPORT", dir, "0"))
	if b := must(c.Backups()); len(b.Repositories) != 0 {
		t.Errorf("after a total of 0: %+v", b)
	}
}

// The hold of a repository names it, so that an operator knows which hold to release.
func TestRunKnowsItsAddress(t *testing.T) {
	dir := t.TempDir()
	if got := must(Init(t.Context(), directory(dir), nil)).newRun(Source{}).address(); got != dir {
		t.Errorf("the address is %q, want %q", got, dir)
	}
}
