package kube

import (
	"fmt"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
)

// TestLostVolumes replaces each machine with its local disk, as the upgrade of a node pool does. Only the
// disruption budget keeps a drain from taking the next copy too early.
func TestLostVolumes(t *testing.T) {
	r := newRelease(t)
	r.install("--wait --set nodeSelector.pool=drained")
	const listVolumes = "get pvc -o jsonpath={.items[*].spec.volumeName}"
	old := strings.Fields(r.kubectl(listVolumes))
	r.underLoad(r.admin(), func() {
		for i := range 3 {
			pod := fmt.Sprint("millrace-", i)
			machine := r.kubectl("get pod %s -o jsonpath={.spec.nodeName}", pod)
			r.kubectl("drain %s", machine)
			r.dropVolume(pod)
			r.kubectl("uncordon %s", machine)
		}
		r.await("get statefulset millrace", "3/3")
		r.helmTest()
	})
	for i, volume := range strings.Fields(r.kubectl(listVolumes)) {
		if volume == old[i] {
			t.Errorf("pod %d still has %s", i, volume)
		}
	}
}

// TestUpgrade goes from the chart and the image of 1.2.0 to the present chart, and then to the present image. A rolling restart follows.
func TestUpgrade(t *testing.T) {
	r := newRelease(t)
	r.pipe("", "helm install millrace %s/old/chart -f testdata/values.yaml --set image.tag=1.2.0 --wait", built)
	before := r.underLoad(r.admin(), r.helmTest)
	// With --reuse-values, the values that 1.2.0 lacks have no defaults.
	r.pipe("", "helm upgrade millrace %s --reuse-values --wait", chart)
	r.underLoad(r.admin(), func() {
		r.upgrade("--set image.tag=dev --wait")
		r.helmTest()
	})
	r.underLoad(r.admin(), func() {
		r.upgrade("--set settings.log-level=info --wait")
		r.helmTest()
	})
	r.hasWrites(r.admin(), before)
	if images := r.kubectl("get pods -o jsonpath={..containers[*].image}"); strings.Contains(images, "1.2.0") {
		t.Errorf("the images are %s", images)
	}
}

// TestChangedSecrets loads users from a Secret. It then changes them and the password of the user default while an application writes.
func TestChangedSecrets(t *testing.T) {
	const app = "user app on >first ~load:* +@stream +@connection +cluster|slots\n"
	r := newRelease(t)
	r.setSecret("users", "users.acl", app)
	r.install("--wait --set auth.usersSecret=users")

	r.setSecret("users", "users.acl", "user app sideways")
	r.refused(r.upgradeLine("--wait"), "millrace-users")
	r.await("logs job/millrace-users", "users.acl")
	if revisions := strings.Fields(r.kubectl("get controllerrevisions -o name")); len(revisions) != 1 {
		t.Errorf("an upgrade with the same password has restarted the pods: %v", revisions)
	}

	old := r.admin()
	r.undrained = true // the preStop hook has the new password before its node does
	r.underLoad(login{"app", "first"}, func() {
		r.setSecret("users", "users.acl", app+"user audit on >second +@connection")
		r.kubectl(`patch secret millrace -p {"stringData":{"password":"changed"}}`)
		r.upgrade("--wait")
		r.helmTest()
	})
	r.client(login{"audit", "second"})
	err := r.client(login{"default", "changed"}).Do(t.Context(), "AUTH", old.password).Err()
	if !redis.HasErrorPrefix(err, "WRONGPASS") {
		t.Errorf("the old password: %v", err)
	}
}
