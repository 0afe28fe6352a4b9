package migrate

import (
	"cmp"
	"fmt"
	"time"

	"millrace/admin"
)

const (
	// endlessPause outlasts any process of Redis, which has no pause without an end.
	endlessPause = 100 * 365 * 24 * time.Hour
	// tooManyReplicas is a value of min-replicas-to-write that no master reaches.
	tooManyReplicas = "1000000"

	minReplicas, maxReplicaLag = "min-replicas-to-write", "min-replicas-max-lag"
)

// ClosedMaster is a master of the source that takes no writes until it restarts.
type ClosedMaster struct {
	Addr string
	// WayBack is the command that lets it take writes again.
	WayBack string
}

// closer keeps a master from acknowledging writes after a cut-over, because they would never reach Millrace.
type closer struct {
	commands [][]string
	wayBack  ClosedMaster
}

// findCloser returns a closer whose commands the master takes. It prefers a pause, because that needs no right to CONFIG,
// and holds scripts back in each version that has it. But Redis before 6.2 has none, and Sentinel takes it for a failure.
func findCloser(m *master, watchedBySentinel bool) (closer, error) {
	addr, err := m.locate(m.ctx)
	if err != nil {
		return closer{}, err
	}
	if !watchedBySentinel {
		_, err := m.do("CLIENT", "PAUSE", "1", "WRITE")
		if !admin.Refused(err, "ERR", "NOPERM") {
			pause := []string{"CLIENT", "PAUSE", fmt.Sprint(endlessPause.Milliseconds()), "WRITE"}
			return closer{[][]string{pause}, ClosedMaster{addr, "CLIENT UNPAUSE"}}, err
		}
	}
	c, err := closerByReplicas(m, addr)
	if admin.Refused(err, "ERR", "NOPERM") {
		return c, fmt.Errorf("the source can be closed to writes neither with CLIENT PAUSE WRITE nor with CONFIG SET: %w; "+
			"give its user +client|pause and +pubsub|numsub, or +config under Sentinel and before Redis 6.2, or use --leave-source-open and stop Redis yourself", err)
	}
	return c, err
}

// closerByReplicas returns a closer that makes the master answer each write with NOREPLICAS.
func closerByReplicas(m *master, addr string) (closer, error) {
	settings, err := m.do("CONFIG", "GET", "min-replicas-*")
	if err != nil {
		return closer{}, err
	}
	before := cmp.Or(string(admin.Field(settings, minReplicas).Str), "0")
	if _, err := m.do("CONFIG", "SET", minReplicas, before); err != nil { // only tries the right
		return closer{}, err
	}
	commands := [][]string{{"CONFIG", "SET", minReplicas, tooManyReplicas}}
	if string(admin.Field(settings, maxReplicaLag).Str) == "0" { // which turns the other setting off
		commands = append(commands, []string{"CONFIG", "SET", maxReplicaLag, "10"})
		before = "0"
	}
	if before == tooManyReplicas { // an earlier cut-over has closed it
		before = "0"
	}
	return closer{commands, ClosedMaster{addr, "CONFIG SET " + minReplicas + " " + before}}, nil
}
