package deploy

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
)

// podState is the controller's view of a pod.
type podState struct{ outdated, ready bool }

// nextUpdate returns the ordinal of the pod that the controller of a StatefulSet with the policy Parallel deletes
// next, or -1 if it waits or is done. It goes from the highest ordinal down, and never looks below the first pod that is
// outdated or unready. The rule is that of updateStatefulSet in kubernetes pkg/controller/statefulset/stateful_set_control.go,
// without the feature gate MaxUnavailableStatefulSet.
func nextUpdate(pods []podState) int {
	for i, p := range slices.Backward(pods) {
		if p.outdated {
			return i
		}
		if !p.ready {
			break
		}
	}
	return -1
}

// takesSecondPod reports whether an update of all pods stops a ready one while another is not ready. Each new pod gets ready.
func takesSecondPod(ready []bool) bool {
	var pods []podState
	for _, ok := range ready {
		pods = append(pods, podState{outdated: true, ready: ok})
	}
	for i := nextUpdate(pods); i >= 0; i = nextUpdate(pods) {
		if pods[i].ready && slices.ContainsFunc(pods, func(p podState) bool { return !p.ready }) {
			return true
		}
		pods[i] = podState{ready: true}
	}
	return false
}

// TestUpgradeWithUnreadyPods shows, for each state of three pods of which one or more are ready,
// that the chart refuses exactly those rolling updates that would stop a second pod.
func TestUpgradeWithUnreadyPods(t *testing.T) {
	installed, refusals := fresh().with(t), 0
	for bits := 1; bits < 8; bits++ {
		ready := []bool{bits&1 != 0, bits&2 != 0, bits&4 != 0}
		live := installed.withPods(ready...)
		_, err := live.render(values(t, "image: {tag: next}"))
		if takesSecondPod(ready) != (err != nil) || err != nil && !strings.Contains(fmt.Sprint(err), "set updateStrategy=OnDelete") {
			t.Errorf("ready %v: %v", ready, err)
		}
		if err != nil {
			refusals++
		}
		set := one[*appsv1.StatefulSet](t, live.with(t, "image: {tag: next}", "updateStrategy: OnDelete"))
		if got := set.Spec.UpdateStrategy.Type; got != appsv1.OnDeleteStatefulSetStrategyType {
			t.Errorf("ready %v: the strategy is %q", ready, got)
		}
	}
	if refusals != 4 {
		t.Errorf("%d refusals, want 4", refusals)
	}
}

// TestUpgradeWithoutReadyPod shows that the chart refuses an update that would never end. A single pod needs no others to get ready.
func TestUpgradeWithoutReadyPod(t *testing.T) {
	failed := fresh().with(t).withPods(false, false, false)
	failed.refuses(t, "kubectl -n shop delete statefulset orders-millrace", "image: {tag: next}")
	failed.with(t, "updateStrategy: OnDelete")
	fresh().with(t, "replicaCount: 1").withPods(false).with(t, "replicaCount: 1", "image: {tag: next}")
}
