package deploy

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
)

// podField is the downward API for a pod of r on a machine without labels.
func podField(t *testing.T, r *release, pod, path string) string {
	t.Helper()
	fields := map[string]string{"metadata.name": pod}
	for name, value := range one[*appsv1.StatefulSet](t, r).Spec.Template.Labels {
		fields["metadata.labels['"+name+"']"] = value
	}
	return fields[path]
}

// localityOf returns the flags with which a pod of r learns its locality. It replaces --config by the text of the file.
func localityOf(t *testing.T, r *release, pod string) string {
	t.Helper()
	spec := one[*appsv1.StatefulSet](t, r).Spec.Template.Spec
	c := spec.Containers[0]
	var pairs, found []string
	for _, v := range c.Env {
		if v.ValueFrom != nil {
			pairs = append(pairs, "$("+v.Name+")", podField(t, r, pod, v.ValueFrom.FieldRef.FieldPath))
		}
	}
	expand := strings.NewReplacer(pairs...).Replace
	for _, arg := range c.Args {
		switch flag, value, _ := strings.Cut(arg, "="); flag {
		case "--locality":
			found = append(found, expand(arg))
		case "--config":
			mount := c.VolumeMounts[slices.IndexFunc(c.VolumeMounts, func(m corev1.VolumeMount) bool { return m.MountPath == value })]
			volume := spec.Volumes[slices.IndexFunc(spec.Volumes, func(v corev1.Volume) bool { return v.Name == mount.Name })]
			found = append(found, named[*corev1.ConfigMap](t, r, volume.ConfigMap.Name).Data[expand(mount.SubPathExpr)])
		}
	}
	return strings.Join(found, " ")
}

func TestLocality(t *testing.T) {
	const unlabeled, listed = "--locality=region=unknown,zone=unknown", `locality: {pods: [zone=a, "region=eu,zone=b", zone=c]}`
	for _, tc := range []struct{ kubernetes, values, want string }{
		{"v1.35.0-gke.1", "", unlabeled},
		{"v1.35.0", "podLabels: {topology.kubernetes.io/zone: a}", "--locality=region=unknown,zone=a"},
		{"v1.35.0", "locality: {fromLabels: false}", ""},
		{"v1.35.0", "settings: {locality: rack=7}", "--locality=rack=7"},
		{"v1.35.0", listed, "locality: region=eu,zone=b"},
		{"v1.34.9", "", ""},
		{"v1.34.9", "locality: {fromLabels: true}", unlabeled},
		{"v1.27.0", listed, "locality: region=eu,zone=b"},
	} {
		r := fresh()
		r.kubeVersion = tc.kubernetes
		checkLint(t, values(t, tc.values))
		if got := localityOf(t, r.with(t, tc.values), "orders-millrace-1"); got != tc.want {
			t.Errorf("%s with %q: %q, want %q", tc.kubernetes, tc.values, got, tc.want)
		}
	}

	three := fresh().with(t, listed)
	four := three.withPods(true, true, true).with(t, strings.Replace(listed, "]", ", zone=a]", 1), "replicaCount: 4")
	if !reflect.DeepEqual(one[*appsv1.StatefulSet](t, three).Spec.Template, one[*appsv1.StatefulSet](t, four).Spec.Template) {
		t.Error("a further pod restarts the others")
	}
}
