package releases

import (
	"strings"
	"testing"

	"millrace/admin"
)

func TestLevel5Directories(t *testing.T) {
	t.Parallel()
	conn := connect(t, checkDirectories(t, 5).Nodes[0])
	resumeLevel5(t, conn)
	do(t, conn, "XNACK", "timed", "g", "FAIL", "IDS", "1", "1-0") // a jump of the clocks frees no place
	awaitDelivery(t, conn, "timed", "n,1")
	do(t, conn, "FLUSHDB") // the cluster has kept its setting flushdb
}

func TestLevel5Backup(t *testing.T) {
	t.Parallel()
	resumeLevel5(t, connect(t, checkBackup(t, 5).Nodes[0]))
}

func TestLevel5Exports(t *testing.T) {
	t.Parallel()
	checkExports(t, 5)
}

// resumeLevel5 goes on with the work of level5/before.txt, because no reply shows a ledger, a relayed key or a time-out.
// It leaves conn in leaseDatabase.
func resumeLevel5(t *testing.T, conn *admin.Conn) {
	t.Helper()
	for _, key := range []string{"shared", "relayed"} {
		if v := do(t, conn, "XREADGROUP", "GROUP", "g", "bob", "STREAMS", key, ">"); !v.IsNull() {
			t.Errorf("%s delivers %v before an XACK", key, plain(v))
		}
		oldest := do(t, conn, "XPENDING", key, "g").Elems[1]
		do(t, conn, "XACK", key, "g", admin.Plain(oldest))
		awaitDelivery(t, conn, key, "k,a")
	}
	do(t, conn, "SELECT", leaseDatabase)
	awaitDelivery(t, conn, "late", "n,1")
}

// awaitDelivery waits until the group g of a stream delivers an entry with these fields.
func awaitDelivery(t *testing.T, conn *admin.Conn, key, fields string) {
	t.Helper()
	await(t, key+" delivers "+fields, func() bool {
		v := do(t, conn, "XREADGROUP", "GROUP", "g", "bob", "STREAMS", key, ">")
		return !v.IsNull() && strings.HasSuffix(admin.Plain(v.Elems[1]), fields)
	})
}
