package admin

// The states of a Vacuum.
const (
	VacuumRunning = "running"
	VacuumDone    = "done"
	VacuumFailed  = "failed"
)

// Vacuum is the answer to MILLRACE VACUUM START and STATUS.
type Vacuum struct {
	Ticket string `json:"ticket"` // names this vacuum for STATUS, at any node
	State  string `json:"state"`
	Error  string `json:"error,omitempty"` // why it has failed
	// Warning says why a person should look although the vacuum is done.
	Warning string `json:"warning,omitempty"`
	Stage   string `json:"stage,omitempty"` // its present work, in words
	// Done of Total parts of that stage are done. Total is 0 if the stage has no measure.
	Done           uint64 `json:"done,omitempty"`
	Total          uint64 `json:"total,omitempty"`
	RewrittenBytes uint64 `json:"rewritten_bytes"` // by the nodes that are done
}
