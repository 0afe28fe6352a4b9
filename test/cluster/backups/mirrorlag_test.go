package backups

import (
	"flag"
	"math"
	"slices"
	"testing"
	"time"

	"millrace/test/cluster"
)

var mirrorLag = flag.Duration("mirror-lag", 0, "run TestMirrorLag for this time")

// TestMirrorLag prints how long an entry takes to appear in a mirror, while the source takes 10,000 XADDs a
// second. Both sides have three nodes. make mirror-lag runs it.
func TestMirrorLag(t *testing.T) {
	if *mirrorLag == 0 {
		t.Skip("needs -mirror-lag: see make mirror-lag")
	}
	a, b := cluster.Start(t, cluster.Options{}), cluster.Start(t, cluster.Options{})
	cluster.WaitReplicas(t, a, 3)
	cluster.WaitReplicas(t, b, 3)
	cluster.MustExec(t, 0, "mirror", "create", "dc", "--prefix=paced", "--from", cluster.AddrList(a), "--addr", cluster.AddrList(b), "--yes")
	source, mirror := cluster.NewClient(a.Nodes[0].Addr.Client), cluster.NewClient(b.Nodes[0].Addr.Client)
	defer source.Close()
	defer mirror.Close()
	var lags []time.Duration
	writes := pacedWrites(t, a, math.MaxInt32, func() {
		for end := time.Now().Add(*mirrorLag); time.Now().Before(end); {
			id, err := source.Do(t.Context(), "XADD", "paced0", "*", "f", "v").Text()
			if err != nil {
				t.Fatal(err)
			}
			began := time.Now()
			for len(mirror.XRange(t.Context(), "paced0", id, id).Val()) == 0 {
				if time.Sleep(cluster.Poll); time.Since(began) > time.Minute {
					t.Fatal("the mirror is a minute behind")
				}
			}
			lags = append(lags, time.Since(began).Round(time.Millisecond))
		}
	})
	t.Log("at the source:", writes)
	slices.Sort(lags)
	t.Logf("the lag of %d entries: p50 %v, p99 %v, at most %v", len(lags), lags[len(lags)/2], lags[len(lags)*99/100], lags[len(lags)-1])
}
