package backup

import (
	"context"
	"path/filepath"

	"millrace/admin"
)

// reportBackups tells the nodes which backups a repository has, so that the console can list them. all has the oldest first.
// It returns no error, because the backup is complete without the report.
func (c *client) reportBackups(ctx context.Context, address string, all []*Manifest) {
	args := []any{"REPORT", address, len(all)}
	for _, m := range all[max(len(all)-admin.MaxReportedBackups, 0):] {
		args = append(args, m.ID, m.Time.UnixMilli(), m.Size(), m.NewBytes)
	}
	ctx, cancel := context.WithTimeout(ctx, keepEvery)
	defer cancel()
	_, _ = c.ask(ctx, args...)
}

// address names the repository for people. It leaves out the endpoint of a bucket, which may hold a secret.
func (r *Repository) address() string {
	store := r.store
	if noting, ok := store.(*notingStore); ok {
		store = noting.Store
	}
	switch s := store.(type) {
	case *bucket:
		return s.Address()
	case directory:
		if whole, err := filepath.Abs(string(s)); err == nil {
			return whole
		}
		return string(s)
	}
	return "unnamed"
}
