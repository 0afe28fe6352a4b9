package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"

	"millrace/admin"
	"millrace/node/internal/gather"
	"millrace/node/internal/subcommand"
	"millrace/resp"
)

// The bounds of a backupCatalog. Beyond maxRepositories, it forgets the repository with the oldest report.
const (
	maxRepositories = 8
	maxAddressBytes = 1024
	maxBackupID     = 64
	backupWords     = 4 // id time bytes new-bytes
	maxReportWords  = 2 + backupWords*admin.MaxReportedBackups
)

// backupCatalog runs MILLRACE BACKUP REPORT and MILLRACE BACKUPS. After each backup, the tool reports its repository to one
// node, and that node tells all. Nodes keep the reports in memory only, so a list asks all nodes: one that has not restarted is enough.
// An address is only ever shown. No node opens it.
type backupCatalog struct {
	gatherer *gather.Gatherer
	nowMS    func() int64
	archive  func() *admin.ArchiveStatus

	mu      sync.Mutex
	reports []admin.ReportedRepository // guarded by mu; replaced as a whole
}

// MILLRACE BACKUP REPORT repository total [id time bytes new-bytes …]
func (c *backupCatalog) report(ctx context.Context, argv []string) resp.Value {
	request := append([]string{"report", fmt.Sprint(c.nowMS())}, argv...)
	return gather.All(ctx, c.gatherer, request, func(map[string]bool, []string) any { return true })
}

// reportPart takes a report. Its first word is the time at which the cluster got it.
func (c *backupCatalog) reportPart(_ context.Context, argv []string) resp.Value {
	r, err := parseReport(argv)
	if err == nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.reports = newestReports([]admin.ReportedRepository{r}, c.reports)
	}
	return subcommand.Reply(true, err)
}

func parseReport(argv []string) (admin.ReportedRepository, error) {
	var err error
	number := func(word string) int64 {
		n, e := strconv.ParseUint(word, 10, 63)
		if e != nil {
			err = fmt.Errorf("%.40q is not a number", word)
		}
		return int64(n)
	}
	r := admin.ReportedRepository{ReportedMS: number(argv[0]), Address: admin.Text(argv[1]), Total: number(argv[2]), Backups: []admin.ReportedBackup{}}
	for w := range slices.Chunk(argv[3:], backupWords) {
		if len(w) < backupWords || len(w[0]) > maxBackupID {
			return r, fmt.Errorf("a backup is an ID of up to %d bytes, its time in ms, its bytes and its new bytes", maxBackupID)
		}
		r.Backups = append(r.Backups, admin.ReportedBackup{ID: admin.Text(w[0]), TimeMS: number(w[1]), Bytes: number(w[2]), NewBytes: number(w[3])})
	}
	slices.SortFunc(r.Backups, func(a, b admin.ReportedBackup) int { return cmp.Compare(b.TimeMS, a.TimeMS) })
	switch {
	case len(r.Address) > maxAddressBytes:
		return r, fmt.Errorf("the name of a repository has %d bytes at most", maxAddressBytes)
	case err == nil && r.Total < int64(len(r.Backups)):
		return r, errors.New("the total is less than the number of backups")
	}
	return r, err
}

// newestReports returns the newest report of each repository, the newest first. Of two with the same time, the one in the earlier list counts.
func newestReports(lists ...[]admin.ReportedRepository) []admin.ReportedRepository {
	all, newest := slices.Concat(lists...), []admin.ReportedRepository{}
	slices.SortStableFunc(all, func(a, b admin.ReportedRepository) int { return cmp.Compare(b.ReportedMS, a.ReportedMS) })
	for _, r := range all {
		if len(newest) < maxRepositories && !slices.ContainsFunc(newest, func(n admin.ReportedRepository) bool { return n.Address == r.Address }) {
			newest = append(newest, r)
		}
	}
	return newest
}

// MILLRACE BACKUPS
func (c *backupCatalog) show(ctx context.Context, _ []string) resp.Value {
	return gather.All(ctx, c.gatherer, []string{"backups"}, func(parts map[string][]admin.ReportedRepository, missing []string) any {
		// A report without backups has done its job once it has replaced the older ones.
		reports := slices.DeleteFunc(newestReports(slices.Collect(maps.Values(parts))...), func(r admin.ReportedRepository) bool { return r.Total == 0 })
		return admin.Backups{Repositories: reports, Archive: c.archive(), Missing: missing}
	})
}

func (c *backupCatalog) part(context.Context, []string) resp.Value {
	c.mu.Lock()
	defer c.mu.Unlock()
	return subcommand.Reply(c.reports, nil)
}
