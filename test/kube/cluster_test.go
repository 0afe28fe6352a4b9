package kube

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const (
	hostAddr = "10.200.0.1"
	stateDir = "/run/kube" // in memory, and shared with the machines
	// volumesPerMachine must last for all tests, because no volume is used twice.
	volumesPerMachine = 16
)

// built is the directory that build.sh has filled.
var built = os.Getenv("KUBE_BUILT")

// machines has the pool of each machine. One test drains machines, and has its own so that the others can run beside it.
var machines = []string{"shared", "shared", "shared", "drained", "drained", "drained"}

func TestMain(m *testing.M) {
	if built == "" {
		log.Fatal("these tests run only within isolate.sh: run make kube-test")
	}
	for _, step := range []func() error{writeCredentials, startAPI, startMachines, addVolumes} {
		if err := step(); err != nil {
			log.Fatalf("%v\nThe logs are in bin/kube/logs.", err)
		}
	}
	m.Run()
}

// daemon starts a program that runs until the kernel ends it with the tests. If it ends earlier, so do the tests.
func daemon(name string, argv ...string) {
	file, err := os.Create(filepath.Join(built, "logs", name+".log"))
	if err != nil {
		log.Fatal(err)
	}
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Stdout, cmd.Stderr = file, file
	go func() { log.Fatalf("%s has ended (%v): see %s", name, cmd.Run(), file.Name()) }()
}

const kubeconfig = `
apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: "https://%s:6443", certificate-authority: apiserver.crt}}]
users: [{name: admin, user: {token: %q}}]
contexts: [{name: test, context: {cluster: test, user: admin}}]
current-context: test
`

// writeCredentials makes one administrator, as whom all parts log in. The API server makes its own certificate.
func writeCredentials() error {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return err
	}
	token := rand.Text()
	return errors.Join(
		os.WriteFile(stateDir+"/accounts.key", pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}), 0o600),
		os.WriteFile(stateDir+"/tokens.csv", []byte(token+",admin,admin,system:masters\n"), 0o600),
		os.WriteFile(stateDir+"/config", fmt.Appendf(nil, kubeconfig, hostAddr, token), 0o600),
	)
}

func startAPI() error {
	daemon("etcd", "etcd", "--data-dir", stateDir+"/etcd")
	daemon("api", "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--advertise-address", hostAddr, "--cert-dir", stateDir,
		"--token-auth-file", stateDir+"/tokens.csv", "--authorization-mode=RBAC", "--service-account-issuer=https://kubernetes.default.svc",
		"--service-account-key-file", stateDir+"/accounts.key", "--service-account-signing-key-file", stateDir+"/accounts.key",
		"--service-cluster-ip-range=10.202.0.0/24", "--kubelet-preferred-address-types=InternalIP")
	return retry(func() error {
		_, err := run("", "kubectl", "get", "--raw=/readyz")
		return err
	})
}

// startMachines starts the clients of the API server, and waits until the machines are ready. Each pool spans three zones.
func startMachines() error {
	daemon("controllers", "kube-controller-manager", "--kubeconfig", stateDir+"/config", "--leader-elect=false", "--secure-port=0",
		"--flex-volume-plugin-dir", stateDir+"/plugins") // it would create the default directory on the host
	daemon("scheduler", "kube-scheduler", "--kubeconfig", stateDir+"/config", "--leader-elect=false", "--secure-port=0")
	daemon("dns", "coredns", "-conf", "testdata/Corefile")
	wait := []string{"kubectl", "wait", "--for=condition=Ready"}
	for i, pool := range machines {
		name := fmt.Sprint("machine-", i+1)
		labels := fmt.Sprintf("pool=%s,topology.kubernetes.io/region=test,topology.kubernetes.io/zone=%c", pool, 'a'+i%3)
		daemon(name, "./machine.sh", fmt.Sprint(i+1), labels)
		wait = append(wait, "node/"+name)
	}
	return retry(func() error {
		_, err := run("", wait...)
		return err
	})
}

const storageClass = `
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
`

const localVolume = `
apiVersion: v1
kind: PersistentVolume
metadata: {name: %s}
spec:
  storageClassName: local
  accessModes: [ReadWriteOnce]
  capacity: {storage: 20Gi}
  local: {path: %s}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [machine-%d]}]}]}}
`

// addVolumes gives each machine empty local volumes of the default class.
func addVolumes() error {
	objects := []string{storageClass}
	for i := range len(machines) * volumesPerMachine {
		name := fmt.Sprint("volume-", i)
		dir := filepath.Join(stateDir, name)
		if err := os.Mkdir(dir, 0o755); err != nil {
			return err
		}
		objects = append(objects, fmt.Sprintf(localVolume, name, dir, i%len(machines)+1))
	}
	_, err := run(strings.Join(objects, "---"), "kubectl", "create", "-f", "-")
	return err
}
