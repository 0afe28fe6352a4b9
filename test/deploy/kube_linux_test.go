package deploy

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	certv1 "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"millrace/internal/base/secure"
)

// patience limits each wait for pods.
const patience = 2 * time.Minute

// kube stands in for Kubernetes in one namespace with one release. Only the test's goroutine may change it.
type kube struct {
	t       *testing.T
	dir     string
	release *release
	issued  map[string]map[string][]byte // the Secrets that cert-manager would have made, by name
	mounts  []string

	mu   sync.Mutex
	pods map[int]*pod // by ordinal; guarded by mu, because clients read it
}

// install is helm install --wait, in a namespace of the test's own.
func install(t *testing.T, layers ...string) *kube {
	if testing.Short() {
		t.Skip("-short runs no pods")
	}
	if network == nil {
		t.Fatal("pods need root, because they run as another user; -short leaves these tests out")
	}
	if _, err := os.Stat(binary); err != nil {
		t.Fatalf("%v: run make helm-test", err)
	}
	t.Parallel()
	k := &kube{t: t, dir: t.TempDir(), pods: map[int]*pod{}, issued: map[string]map[string][]byte{}}
	k.release = &release{name: "orders", namespace: fmt.Sprint("shop-", rand.Uint32())}
	t.Cleanup(k.close)
	k.upgrade(layers...)
	return k
}

func (k *kube) must(err error) {
	k.t.Helper()
	if err != nil {
		k.t.Fatal(err)
	}
}

// close kills the pods and removes their mounts. After a failure it shows the end of their logs.
func (k *kube) close() {
	for _, p := range k.pods {
		p.end(syscall.SIGKILL)
		if k.t.Failed() {
			lines := strings.Split(readFile(k.t, k.logPath(p.name)), "\n")
			k.t.Logf("%s:\n%s", p.name, strings.Join(lines[max(0, len(lines)-30):], "\n"))
		}
	}
	for _, path := range k.mounts {
		k.must(syscall.Unmount(path, syscall.MNT_DETACH))
	}
}

func (k *kube) logPath(pod string) string { return filepath.Join(k.dir, pod+".log") }
func (k *kube) volume(pod string) string  { return filepath.Join(k.dir, "data-"+pod) }
func (k *kube) set() *appsv1.StatefulSet  { return one[*appsv1.StatefulSet](k.t, k.release) }

// serviceHost returns the name of the client Service in DNS.
func (k *kube) serviceHost() string {
	return fmt.Sprintf("%s.%s.%s", k.set().Name, k.release.namespace, domain)
}

// upgrade is helm upgrade --wait. Like the controller of a StatefulSet with the policy Parallel, it adds and
// removes pods at once. With the strategy OnDelete it replaces none, and does not wait.
func (k *kube) upgrade(layers ...string) {
	k.t.Helper()
	k.release = k.live().with(k.t, layers...)
	k.issueCertificates()
	spec := k.set().Spec
	if spec.PodManagementPolicy != appsv1.ParallelPodManagement {
		k.t.Fatalf("with the policy %q, the first pod would wait for ever", spec.PodManagementPolicy)
	}
	for i := len(k.pods); i < int(*spec.Replicas); i++ {
		k.create(i)
	}
	for i := len(k.pods) - 1; i >= int(*spec.Replicas); i-- {
		k.t.Logf("preStop of a removed pod: %v", k.pods[i].terminate())
		k.mu.Lock()
		delete(k.pods, i)
		k.mu.Unlock()
	}
	if spec.UpdateStrategy.Type == appsv1.RollingUpdateStatefulSetStrategyType {
		k.roll()
	}
}

// roll replaces the outdated pods in the order of nextUpdate, and waits until all pods are ready.
func (k *kube) roll() {
	k.t.Helper()
	for {
		next := -1
		k.await(func() error {
			states := k.states()
			if next = nextUpdate(states); next < 0 && slices.ContainsFunc(states, func(p podState) bool { return !p.ready }) {
				return fmt.Errorf("the update waits: %+v: %w", states, k.unready())
			}
			return nil
		})
		if next < 0 {
			return
		}
		k.t.Logf("%s is replaced", k.pods[next].name)
		if err := k.pods[next].terminate(); err != nil {
			k.t.Errorf("preStop: %v", err)
		}
		k.create(next)
	}
}

// states returns the pods by ordinal.
func (k *kube) states() (states []podState) {
	for i := range len(k.pods) {
		states = append(states, podState{outdated: !reflect.DeepEqual(k.pods[i].spec, &k.set().Spec.Template.Spec), ready: k.pods[i].serves()})
	}
	return states
}

// live returns the release with its pods as they are now, for the chart's lookups.
func (k *kube) live() *release {
	var ready []bool
	for _, p := range k.states() {
		ready = append(ready, p.ready)
	}
	return k.release.withPods(ready...)
}

// create starts the pod with an ordinal, at a new address.
func (k *kube) create(ordinal int) {
	set := k.set()
	name := fmt.Sprintf("%s-%d", set.Name, ordinal)
	fullName := fmt.Sprintf("%s.%s.%s.%s", name, set.Spec.ServiceName, set.Namespace, domain)
	log, err := os.OpenFile(k.logPath(name), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	k.must(err)
	defer log.Close()
	p := k.newSandbox(name, fullName, &set.Spec.Template.Spec).start(log)
	network.publish(fullName, p.addr, *dnsLag)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.pods[ordinal] = p
}

// await calls check until it returns nil.
func (k *kube) await(check func() error) {
	k.t.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(100 * time.Millisecond) {
		err := check()
		if err == nil {
			return
		}
		if k.t.Failed() || time.Now().After(deadline) {
			k.t.Fatal(err)
		}
	}
}

func (k *kube) awaitReady() {
	k.t.Helper()
	k.await(k.unready)
}

// unready returns why a pod is not ready, or nil if all are.
func (k *kube) unready() error {
	for _, p := range k.pods {
		if !p.serves() {
			return fmt.Errorf("%s is not ready: %v", p.name, p.answered.Load())
		}
	}
	return nil
}

// pick returns a pod as the client Service would for a new connection to a port.
func (k *kube) pick(port string) (*pod, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	var serving []*pod
	for _, p := range k.pods {
		if p.serves() && portNumber(p.container, port, "") != 0 {
			serving = append(serving, p)
		}
	}
	if len(serving) == 0 {
		return nil, errors.New("the Service has no endpoints")
	}
	return serving[rand.N(len(serving))], nil
}

// millrace runs a subcommand in the first pod, as kubectl exec does, and returns its output.
func (k *kube) millrace(args ...string) string {
	k.t.Helper()
	out, err := k.pods[0].exec(append([]string{entrypoint}, args...)...)
	k.must(err)
	return out
}

// helmTest runs the pod of helm test.
func (k *kube) helmTest() {
	k.t.Helper()
	target, err := k.pick("http")
	k.must(err)
	network.publish(k.serviceHost(), target.addr, 0)
	test := one[*corev1.Pod](k.t, k.release)
	s := k.newSandbox(test.Name, test.Name, &test.Spec)
	_, err = s.exec(s.mainCommand()...)
	k.must(err)
}

func (k *kube) secret(name string) map[string][]byte {
	if data, ok := k.issued[name]; ok {
		return data
	}
	return named[*corev1.Secret](k.t, k.release, name).Data
}

// issueCertificates makes the Secret of each Certificate that has none yet, as a CA issuer of cert-manager would.
func (k *kube) issueCertificates() {
	for _, c := range all[*certv1.Certificate](k.release) {
		if k.issued[c.Spec.SecretName] != nil {
			continue
		}
		if !slices.Contains(c.Spec.Usages, certv1.UsageServerAuth) || !slices.Contains(c.Spec.Usages, certv1.UsageClientAuth) {
			k.t.Fatalf("nodes cannot use a certificate for %v", c.Spec.Usages)
		}
		authority, err := secure.NewAuthority("issuer", c.Spec.Duration.Duration)
		k.must(err)
		f := secure.Files{Cert: filepath.Join(k.dir, "tls.crt"), Key: filepath.Join(k.dir, "tls.key"), CA: filepath.Join(k.dir, "ca.crt")}
		k.must(authority.Write(f, c.Spec.CommonName, c.Spec.Duration.Duration, c.Spec.DNSNames...))
		data := map[string][]byte{}
		for _, path := range []string{f.Cert, f.Key, f.CA} {
			data[filepath.Base(path)] = []byte(readFile(k.t, path))
		}
		k.issued[c.Spec.SecretName] = data
	}
}

// trusting returns the configuration of a client that expects a name, signed by an authority.
func trusting(authority []byte, name string) *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority) // without a certificate, the handshake fails
	return &tls.Config{RootCAs: roots, ServerName: name}
}
