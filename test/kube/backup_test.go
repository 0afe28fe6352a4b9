package kube

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"filippo.io/age"
	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
)

// TestBackupToBucket restores an encrypted backup from a bucket.
func TestBackupToBucket(t *testing.T) {
	r := newRelease(t)
	identity, err := age.GenerateX25519Identity()
	r.must(err)
	r.setSecret("age", "identity", identity.String())
	r.kubectl("create secret generic s3 --from-literal=AWS_ACCESS_KEY_ID=test --from-literal=AWS_SECRET_ACCESS_KEY=test")
	r.backUpAndRestore(r.serveBucket(), fmt.Sprintf("backup.existingSecret=s3,backup.recipients={%s},restore.identitySecret=age", identity.Recipient()))
}

const backupClaim = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: backups}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
`

// TestBackupToVolume restores a backup from a volume.
func TestBackupToVolume(t *testing.T) {
	r := newRelease(t)
	r.pipe(backupClaim, "kubectl create -f -")
	r.backUpAndRestore("/backups/first", "backup.existingClaim=backups")
}

// serveBucket returns the address of a repository in a mock of S3.
func (r *release) serveBucket() string {
	memory := s3mem.New()
	r.must(memory.CreateBucket("backups"))
	listener, err := net.Listen("tcp", hostAddr+":0")
	r.must(err)
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: gofakes3.New(memory).Server()}}
	server.Start()
	r.t.Cleanup(server.Close)
	return "s3://backups/first?region=test&endpoint=" + server.URL
}

// backUpAndRestore takes a scheduled and an unscheduled backup, and makes a new release from the second one. That release must
// have each write that was acknowledged before. access has the values that both releases need for the repository.
func (r *release) backUpAndRestore(repository, access string) {
	r.pipe(`backup: {schedule: "* * * * *"}`, "%s", r.installLine("--wait -f - --set "+access+" --set backup.repository="+repository))
	written := r.underLoad(r.admin(), func() {
		r.helmTest()
		r.await("get cronjob millrace-backup -o jsonpath={.status}", "lastSuccessfulTime")
	})
	r.upgrade("--set backup.schedule=@yearly,backup.keepLast=1,backup.keepDaily=0")
	r.kubectl("create job now --from=cronjob/millrace-backup")
	r.await("get job now", "Complete")
	pruned := r.kubectl("logs -l job-name=now -c prune --ignore-errors")
	if !strings.Contains(pruned, "UNTIL") {
		r.t.Errorf("the first backup was not pruned:\n%s", pruned)
	}
	r.pipe("", "helm uninstall %s", r.name)

	restored := &release{t: r.t, name: "millrace-new", namespace: r.namespace}
	restored.install("--set " + access + " --set restore.from=" + strings.Replace(repository, "first", "wrong", 1))
	restored.await("get pods -l job-name=millrace-new-restore", "Error")
	restored.refused(restored.upgradeLine("--set restore.from="), "has not succeeded")
	restored.kubectl("delete job millrace-new-restore")
	restored.refused(restored.upgradeLine("--set restore.from="), "has not succeeded")
	restored.upgrade("--wait --wait-for-jobs --set restore.from=" + repository)
	restored.upgrade("--wait --set restore.from=")
	restored.helmTest()
	restored.hasWrites(restored.admin(), written)
}
