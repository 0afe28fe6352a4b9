package backup

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"millrace/admin"
)

func reportArchive(c *admin.Conn, untilMS int64) {
	do(c, fmt.Sprint("MILLRACE BACKUP ARCHIVED ", untilMS, " 10000"))
}

func archiveIn(c *admin.Conn) *admin.ArchiveStatus {
	var st admin.Status
	must(0, json.Unmarshal(must(c.Do("MILLRACE", "STATUS")).Str, &st))
	return st.Archive
}

// vacuumUntil starts a vacuum, and returns its state once it has ended or stop is true.
func vacuumUntil(t *testing.T, c *admin.Conn, stop func(admin.Vacuum) bool) (v admin.Vacuum) {
	must(0, json.Unmarshal(must(c.Do("MILLRACE", "VACUUM", "START")).Str, &v))
	eventually(t, "the vacuum ends or waits", func() bool {
		must(0, json.Unmarshal(must(c.Do("MILLRACE", "VACUUM", "STATUS", v.Ticket)).Str, &v))
		return v.State != admin.VacuumRunning || stop(v)
	})
	return v
}

// A node that has restarted still knows the archive. So its status tells the lag, and a vacuum waits for the next report.
func TestVacuumAwaitsArchiveAfterRestart(t *testing.T) {
	t.Parallel()
	n := newTestNode(t)
	c := n.start()
	untilMS := time.Now().Add(-time.Hour).UnixMilli() // as if the node had been down for that long
	reportArchive(c, untilMS)
	n.stop()
	c = n.start()
	if a := archiveIn(c); a == nil || a.UntilMS != untilMS || !a.Behind {
		t.Errorf("the status has the archive %+v", a)
	}
	waits := func(v admin.Vacuum) bool { return strings.Contains(v.Stage, "until the archive has saved it") }
	if v := vacuumUntil(t, c, waits); v.State != admin.VacuumRunning {
		t.Errorf("the vacuum has not waited: %+v", v)
	}
}

func TestVacuumWarnsOfLaggingArchive(t *testing.T) {
	t.Parallel()
	_, c := startNode(t)
	reportArchive(c, time.Now().Add(-time.Hour).UnixMilli())
	v := vacuumUntil(t, c, func(admin.Vacuum) bool { return false })
	if v.State != admin.VacuumDone || !strings.Contains(v.Warning, "archive") {
		t.Errorf("%+v", v)
	}
}
