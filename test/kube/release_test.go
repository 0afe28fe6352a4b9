package kube

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const chart = "../../deploy/helm/millrace"

// release is a release of the chart. Its methods take command lines, which they split at blanks, and end the test on failure.
type release struct {
	t               *testing.T
	name, namespace string
	undrained       bool // pods stop without a drain, so that no client can learn of it in time
}

// newRelease makes the test parallel, and gives it a namespace that admits only restricted pods. It installs nothing.
func newRelease(t *testing.T) *release {
	t.Parallel()
	r := &release{t: t, name: "millrace", namespace: strings.ToLower(strings.ReplaceAll(t.Name(), "/", "-"))}
	r.kubectl("create namespace %s", r.namespace)
	r.kubectl("label namespace %s pod-security.kubernetes.io/enforce=restricted", r.namespace)
	t.Cleanup(func() {
		if t.Failed() {
			r.saveLogs()
		}
		r.kubectl("delete namespace %s --wait=false", r.namespace)
	})
	return r
}

func (r *release) saveLogs() {
	objects, _ := r.try("", "kubectl get pods,jobs,pvc,events -o wide") // whatever can be read helps
	logs, _ := r.try("", "kubectl logs -l app.kubernetes.io/name=millrace --all-containers --prefix --tail=300 --ignore-errors")
	file := filepath.Join(built, "logs", r.namespace+".log")
	r.must(os.WriteFile(file, []byte(objects+logs), 0o644))
	r.t.Logf("the pods' logs are in %s", file)
}

func (r *release) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// try runs helm or kubectl in the namespace, and returns its failure.
func (r *release) try(input, format string, args ...any) (string, error) {
	words := strings.Fields(fmt.Sprintf(format, args...))
	return run(input, append([]string{words[0], "-n", r.namespace}, words[1:]...)...)
}

// pipe runs helm or kubectl with a standard input.
func (r *release) pipe(input, format string, args ...any) string {
	r.t.Helper()
	r.t.Logf(format, args...)
	out, err := r.try(input, format, args...)
	r.must(err)
	return out
}

func (r *release) kubectl(format string, args ...any) string {
	r.t.Helper()
	return r.pipe("", "kubectl %s", fmt.Sprintf(format, args...))
}

func (r *release) installLine(flags string) string {
	return fmt.Sprintf("helm install %s %s -f testdata/values.yaml %s", r.name, chart, flags)
}

func (r *release) upgradeLine(flags string) string {
	return fmt.Sprintf("helm upgrade %s %s --reset-then-reuse-values %s", r.name, chart, flags)
}

func (r *release) install(flags string) {
	r.t.Helper()
	r.pipe("", "%s", r.installLine(flags))
}

func (r *release) upgrade(flags string) {
	r.t.Helper()
	r.pipe("", "%s", r.upgradeLine(flags))
}

// helmTest waits until every shard has its leader and all its replicas.
func (r *release) helmTest() {
	r.t.Helper()
	r.pipe("", "helm test %s --logs", r.name)
}

// refused runs a command that must fail with a text, and returns the whole message.
func (r *release) refused(line, text string) string {
	r.t.Helper()
	_, err := r.try("", "%s", line)
	if err == nil || !strings.Contains(err.Error(), text) {
		r.t.Fatalf("%s: got %v, want a refusal with %q", line, err, text)
	}
	return err.Error()
}

// await repeats a kubectl command until its output has a text.
func (r *release) await(line, text string) {
	r.t.Helper()
	r.must(retry(func() error {
		out, err := r.try("", "kubectl %s", line)
		if err == nil && !strings.Contains(out, text) {
			err = fmt.Errorf("kubectl %s: no %q in:\n%s", line, text, out)
		}
		return err
	}))
}

// setSecret creates or changes a Secret with one key.
func (r *release) setSecret(name, key, value string) {
	r.t.Helper()
	r.pipe(fmt.Sprintf("apiVersion: v1\nkind: Secret\nmetadata: {name: %s}\nstringData: {%s: %q}", name, key, value), "kubectl apply -f -")
}

// dropVolume deletes a pod with its volume. The StatefulSet makes both anew.
func (r *release) dropVolume(pod string) {
	r.t.Helper()
	r.kubectl("delete pvc data-%s --wait=false", pod)
	r.kubectl("delete pod %s --ignore-not-found", pod)
}
