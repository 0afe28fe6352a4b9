package admin

// MaxReportedBackups is the number of a repository's newest backups that the nodes remember.
const MaxReportedBackups = 50

// Backups answers MILLRACE BACKUPS. Nodes never open a repository: they remember the reports of `millrace backup`, in memory.
type Backups struct {
	Repositories []ReportedRepository `json:"repositories"`      // the newest report first
	Archive      *ArchiveStatus       `json:"archive,omitempty"` // nil: no archive has reported to this node
	Missing      []string             `json:"missing"`           // nodes that did not answer
}

// ReportedRepository is a repository as it was after its last backup. A later prune does not show.
type ReportedRepository struct {
	Address    Text             `json:"address"`     // a bucket, or a directory on the machine that took the backup
	ReportedMS int64            `json:"reported_ms"` // since the Unix epoch
	Total      int64            `json:"total"`       // backups, also those that are not in Backups
	Backups    []ReportedBackup `json:"backups"`     // the newest first
}

// ReportedBackup is one backup.
type ReportedBackup struct {
	ID       Text  `json:"id"`
	TimeMS   int64 `json:"time_ms"` // its moment, since the Unix epoch
	Bytes    int64 `json:"bytes"`
	NewBytes int64 `json:"new_bytes"` // that it does not share with earlier backups
}

// Backups runs MILLRACE BACKUPS.
func (c *Conn) Backups() (b Backups, err error) {
	err = c.Operate(&b, "BACKUPS")
	return b, err
}
