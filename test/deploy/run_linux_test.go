package deploy

import (
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	promv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	"github.com/redis/go-redis/v9"

	"millrace/test/chaos/netlab"
)

// newVersion changes the pod template, as a new image would.
const newVersion = "image: {tag: next}"

// node is a row of millrace node list.
type node struct {
	ID       string `json:"id"`
	PeerAddr string `json:"peer_addr"`
	State    string `json:"state"`
	Replicas int    `json:"replicas"`
}

func (k *kube) nodes() (nodes []node) {
	k.t.Helper()
	k.must(json.Unmarshal([]byte(k.millrace("node", "list", "-o", "json")), &nodes))
	return nodes
}

// idOf returns the ID of the node in the pod with an ordinal.
func (k *kube) idOf(ordinal int) string {
	k.t.Helper()
	out, err := k.pods[ordinal].exec(entrypoint, "status", "--wait", "--timeout=2m", "-o", "json")
	k.must(err)
	var status struct {
		ID string `json:"node_id"`
	}
	k.must(json.Unmarshal([]byte(out), &status))
	return status.ID
}

// awaitNodes waits until the cluster has count nodes, all of them active and with replicas.
func (k *kube) awaitNodes(count int) {
	k.t.Helper()
	k.await(func() error {
		nodes := slices.DeleteFunc(k.nodes(), func(n node) bool { return n.State == "removed" })
		if len(nodes) != count || slices.ContainsFunc(nodes, func(n node) bool { return n.State != "active" || n.Replicas == 0 }) {
			return fmt.Errorf("the nodes are %+v, want %d with replicas", nodes, count)
		}
		return nil
	})
	k.helmTest()
}

// scrape asks each pod for its metrics as the ServiceMonitor says, and shows that they need its token.
func (k *kube) scrape() {
	k.t.Helper()
	e := one[*promv1.ServiceMonitor](k.t, k.release).Spec.Endpoints[0]
	token := k.secret(e.Authorization.Credentials.Name)[e.Authorization.Credentials.Key]
	scheme, conf := "http", (*tls.Config)(nil)
	if e.Scheme != nil {
		ca := e.TLSConfig.CA.Secret
		scheme, conf = string(*e.Scheme), trusting(k.secret(ca.Name)[ca.Key], *e.TLSConfig.ServerName)
	}
	for _, p := range k.pods {
		url := scheme + "://" + p.endpoint(e.Port) + e.Path
		if page, err := fetch(url, string(token), conf, patience); err != nil || !strings.Contains(page, "millrace_build_info") {
			k.t.Errorf("%s has no metrics: %v", p.name, err)
		}
		if _, err := fetch(url, "", conf, patience); !strings.Contains(fmt.Sprint(err), "401") {
			k.t.Errorf("%s without the token: %v", p.name, err)
		}
	}
}

// TestRoll founds a cluster while DNS knows none of its pods, and replaces all pods under load.
func TestRoll(t *testing.T) {
	k := install(t, "monitoring-values.yaml")
	k.awaitNodes(3)
	k.scrape()
	k.smoothly(k.client(nil), "roll", func() { k.upgrade("monitoring-values.yaml", newVersion) })
	k.awaitNodes(3)
}

// TestRollWithoutHook shows that the readiness probe alone keeps a majority, for the case that the preStop hook fails.
//
// It restarts the nodes in the order of their IDs. Of two nodes, the one with the lower ID dials. So the second node
// soon reaches the third one, which stops next, while the first one still dials the second one's old address.
func TestRollWithoutHook(t *testing.T) {
	k := install(t)
	k.awaitNodes(3)
	ordinals := map[string]int{k.idOf(0): 0, k.idOf(1): 1, k.idOf(2): 2}
	k.smoothly(k.client(nil), "roll", func() {
		for _, id := range slices.Sorted(maps.Keys(ordinals)) {
			i := ordinals[id]
			k.pods[i].end(syscall.SIGTERM)
			k.create(i)
			k.awaitReady()
		}
	})
}

// TestGoBack takes back an update that has stopped at the middle pod, by the procedure in docs/how-to/kubernetes.md.
func TestGoBack(t *testing.T) {
	const byHand = "updateStrategy: OnDelete"
	k := install(t)
	k.awaitNodes(3)
	k.upgrade(newVersion, byHand)
	k.must(k.pods[2].terminate())
	k.create(2)
	k.awaitReady()
	k.must(k.pods[1].terminate())
	k.create(1)
	k.pods[1].end(syscall.SIGKILL) // the new version does not run here

	if _, err := k.live().render(values(t)); !strings.Contains(fmt.Sprint(err), k.pods[1].name+" is not ready") {
		t.Errorf("a rolling update that would stop the last pod too: %v", err)
	}
	k.smoothly(k.client(nil), "back", func() {
		k.upgrade(byHand)
		k.create(1)
		k.awaitReady()
		k.millrace("status", "--wait", "--timeout=2m")
		k.upgrade()
	})
	if states := k.states(); slices.ContainsFunc(states, func(p podState) bool { return p.outdated }) {
		t.Errorf("the pods are %+v", states)
	}
}

// TestBehindIsNotReady shows that a pod stays unready while its replica is behind, although it could serve clients.
func TestBehindIsNotReady(t *testing.T) {
	k := install(t, "shards: 1")
	k.awaitNodes(3)
	k.pods[2].end(syscall.SIGTERM)
	c, value := k.client(nil), make([]byte, 8<<10)
	for range 1500 { // a replica is behind from 1,024 records on
		rand.Read(value) // never fails
		k.await(func() error {
			return c.XAdd(t.Context(), &redis.XAddArgs{Stream: "backlog", Values: []any{"v", value}}).Err()
		})
	}
	k.create(2)
	late := k.pods[2]
	throttle := func(link netlab.Link) {
		network.lab.Set(k.pods[0].host, late.host, link)
		network.lab.Set(k.pods[1].host, late.host, link)
	}
	throttle(netlab.Link{Rate: 200 << 10})
	k.await(func() error {
		_, err := fetch("http://"+late.endpoint("http")+"/readyz", "", nil, patience)
		return err
	})
	if err := late.probe(late.container.ReadinessProbe); err == nil {
		t.Error("the pod is ready with a replica that is behind")
	}
	throttle(netlab.Link{})
	k.awaitReady()
}

// TestMoveToTLS takes a running cluster to TLS in two upgrades, and replaces its pods once more with TLS alone.
func TestMoveToTLS(t *testing.T) {
	k := install(t)
	k.awaitNodes(3)
	k.smoothly(k.client(nil), "optional", func() { k.upgrade("tls-values.yaml", "tls: {required: false}") })
	secure := k.client(trusting(k.secret(k.set().Name + "-tls")["ca.crt"], k.serviceHost()))
	k.smoothly(secure, "required", func() { k.upgrade("tls-values.yaml", "monitoring-values.yaml") })
	k.smoothly(secure, "restart", func() {
		k.must(k.pods[1].terminate())
		k.create(1)
		k.awaitReady()
	})
	k.awaitNodes(3)
	k.scrape()
}

// TestScale grows one node to three and to four, and goes back to three.
func TestScale(t *testing.T) {
	const small, three = "one-node-values.yaml", "{replicaCount: 3, replicationFactor: 3}"
	k := install(t, small)
	k.awaitNodes(1)
	k.underLoad(k.client(nil), "grow", func() {
		k.upgrade(small, "replicaCount: 3")
		k.millrace("cluster", "set", "replicas", "3", "--wait", "--timeout=2m")
		k.upgrade(small, three)
	})
	k.awaitNodes(3)
	first := k.pods[0]
	k.smoothly(k.client(nil), "scale", func() {
		k.upgrade(small, three, "replicaCount: 4")
		k.awaitNodes(4)
		_, err := k.pods[3].exec(entrypoint, "node", "decommission", "self", "--wait", "--timeout=2m")
		k.must(err)
		k.upgrade(small, three, "scaleInTo: 3")
		k.awaitNodes(3)
	})
	if k.pods[0] != first {
		t.Error("scaling has restarted a pod")
	}
}

// TestFailures shows that the cluster survives a refused drain, the loss of all pods at once, and a lost volume.
func TestFailures(t *testing.T) {
	k := install(t)
	k.awaitNodes(3)
	k.underLoad(k.client(nil), "failures", func() {
		k.pods[2].end(syscall.SIGKILL)
		if hook := k.pods[1].terminate(); !strings.Contains(fmt.Sprint(hook), "has no majority") {
			t.Errorf("the drain of a node that the majority needs: %v", hook)
		}
		k.pods[0].end(syscall.SIGKILL)
		for i := range 3 {
			k.create(i)
		}
		k.awaitReady()
		k.awaitNodes(3)

		k.pods[1].end(syscall.SIGKILL)
		k.must(os.Rename(k.volume(k.pods[1].name), k.volume("lost")))
		k.create(1)
		k.awaitReady()
		k.awaitNodes(3)
	})
}
