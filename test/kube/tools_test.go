package kube

import (
	"strings"
	"testing"
)

// TestExport gets the data out of a pod.
func TestExport(t *testing.T) {
	r := newRelease(t)
	r.install("--wait --set replicaCount=1,replicationFactor=1")
	r.must(r.client(r.admin()).Set(t.Context(), "greeting", "hello", 0).Err())
	if out := r.kubectl("exec millrace-0 -- /millrace export -"); !strings.Contains(out, `"hello"`) {
		t.Errorf("the export is:\n%s", out)
	}
}

// TestRecover loses two of three volumes, and goes on from the third with the offline subcommands.
func TestRecover(t *testing.T) {
	const inSurvivor, data = "kubectl exec -i millrace-1 -- /millrace ", " --data /var/lib/millrace/data"
	r := newRelease(t)
	r.install("--wait")
	written := r.underLoad(r.admin(), r.helmTest)

	r.upgrade("--set offline=true,updateStrategy=OnDelete")
	r.kubectl("delete pvc data-millrace-0 data-millrace-2 --wait=false")
	r.kubectl("delete pod millrace-0 millrace-1 millrace-2")
	r.await("get pod millrace-1", "Running")
	r.pipe("", inSurvivor+"doctor"+data)
	survey := r.pipe("", inSurvivor+"recover survey"+data)
	plan := r.pipe(survey, inSurvivor+"recover plan /dev/stdin")
	r.pipe(plan, inSurvivor+"recover apply --plan /dev/stdin"+data)

	r.upgrade("--set offline=false")
	r.kubectl("delete pod millrace-0 millrace-1 millrace-2")
	r.await("get statefulset millrace", "3/3")
	r.upgrade("--wait --set updateStrategy=RollingUpdate")
	r.helmTest()
	r.hasWrites(r.admin(), written)
}
