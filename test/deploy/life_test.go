package deploy

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
)

const (
	dailyBackups = `backup: {schedule: "@daily", repository: /backups/a, existingClaim: backups, existingSecret: s3}`
	fromBackup   = `restore: {from: "s3://backups/a", identitySecret: age, extraArgs: [--without-tier]}`
)

func nodePod(t *testing.T, r *release) corev1.PodTemplateSpec {
	t.Helper()
	return one[*appsv1.StatefulSet](t, r).Spec.Template
}

// No release before 1.1 starts with the flag.
func TestAutoReplace(t *testing.T) {
	for layer, want := range map[string]string{"{}": "true", "settings: {auto-replace: true}": "true", "settings: {auto-replace: false}": "false"} {
		c := nodePod(t, fresh().with(t, layer)).Spec.Containers[0]
		if !slices.Contains(c.Env, corev1.EnvVar{Name: "OPTIONAL_MILLRACE_AUTO_REPLACE", Value: want}) || strings.Contains(fmt.Sprint(c.Args), "auto-replace") {
			t.Errorf("%s: %q, %v", layer, c.Args, c.Env)
		}
	}
}

func TestOwnTmp(t *testing.T) {
	r := fresh().with(t, "{extraVolumes: [{name: tmp, emptyDir: {}}], extraVolumeMounts: [{name: tmp, mountPath: /tmp}]}")
	for _, m := range nodePod(t, r).Spec.Containers[0].VolumeMounts {
		if m.MountPath == "/tmp" && m.Name != "tmp" {
			t.Errorf("%s is at /tmp too", m.Name)
		}
	}
}

func TestChangedSecret(t *testing.T) {
	for key, restarts := range map[string]bool{"password": true, "metrics-token": true, "cluster-secret": false} {
		r := fresh().with(t)
		one[*corev1.Secret](t, r).Data[key] = []byte("changed")
		if same := reflect.DeepEqual(nodePod(t, r), nodePod(t, r.with(t))); same == restarts {
			t.Errorf("a new %s keeps the pod template: %v", key, same)
		}
	}
}

// TestJobs checks the pods of backups, users and a restore, for the longest name of a release.
func TestJobs(t *testing.T) {
	longest := &release{name: strings.Repeat("a", 53), namespace: "shop"}
	layers := []string{everything, dailyBackups, "auth: {usersSecret: users}"}
	checkLint(t, values(t, layers...))
	running, restoring := longest.with(t, layers...), longest.with(t, append(slices.Clone(layers), fromBackup)...)
	checkNames(t, running)
	checkNames(t, restoring)
	backups := one[*batchv1.CronJob](t, running)
	if len(backups.Name) > 52 {
		t.Errorf("%s is too long for a CronJob", backups.Name)
	}
	for _, job := range []batchv1.JobSpec{backups.Spec.JobTemplate.Spec, one[*batchv1.Job](t, running).Spec, one[*batchv1.Job](t, restoring).Spec} {
		pod := job.Template.Spec
		for _, c := range slices.Concat(pod.InitContainers, pod.Containers) {
			pod.Containers = []corev1.Container{c}
			checkPod(t, running, &pod)
		}
		if selects(t, one[*appsv1.StatefulSet](t, running).Spec.Selector, job.Template.Labels) {
			t.Errorf("a job with the labels %v counts as a node", job.Template.Labels)
		}
	}
}

func TestRestore(t *testing.T) {
	fresh().with(t).refuses(t, "has nodes already", fromBackup)
	restoring := fresh().with(t, fromBackup)
	if len(all[*appsv1.StatefulSet](restoring)) > 0 {
		t.Error("nodes run during the restore")
	}
	restoring.refuses(t, "has not succeeded")
	one[*batchv1.Job](t, restoring).Status.Succeeded = 1
	set := one[*appsv1.StatefulSet](t, restoring.with(t))
	named[*corev1.PersistentVolumeClaim](t, restoring, set.Spec.VolumeClaimTemplates[0].Name+"-"+set.Name+"-0")
}

func TestKeptVolumes(t *testing.T) {
	const claim = "apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: data-orders-millrace-%s, namespace: shop}\nspec: {volumeName: %q}"
	r := fresh()
	// The claim 6 never got a volume, and 7-8 belongs to another release.
	for suffix, volume := range map[string]string{"0": "a", "4": "b", "6": "", "7-8": "c"} {
		if err := r.decode(fmt.Sprintf(claim, suffix, volume)); err != nil {
			t.Fatal(err)
		}
	}
	r.refuses(t, "set replicaCount=5", "replicaCount: 4")
	r.refuses(t, "another name", "replicaCount: 5", fromBackup)
	r.with(t, "replicaCount: 5")
}
