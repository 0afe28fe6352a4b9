package deploy

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	promv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/v2/lint"
	"helm.sh/helm/v4/pkg/chart/v2/lint/support"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation"
)

// everything sets the values that the files in ci leave alone.
const everything = `
replicaCount: 5
image: {repository: registry.example.com/millrace, tag: "1"}
imagePullSecrets: [{name: registry}]
persistence: {storageClass: fast}
auth: {existingSecret: mine}
tls: {enabled: true, required: false, authClients: optional, existingSecret: my-tls}
extraHosts: [streams.example.com]
settings: {log-records: 1000000, enable-flush: true, metrics-streams: ["a:*", b], tier: "s3://cold/a?region=r&endpoint=https://s3.example.com"}
service: {type: LoadBalancer, allowPlaintext: true, annotations: {a: b}}
nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: disk, operator: Exists}]}]}}
nodeSelector: {a: b}
tolerations: [{key: a, operator: Exists}]
topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule}]
priorityClassName: high
serviceAccountName: streams
monitoring: {prometheusRule: {runbookBase: "https://example.com/millrace/"}, dashboards: {annotations: {folder: Millrace}}}
podLabels: {team: a, app.kubernetes.io/name: other}
podAnnotations: {a: b}
extraEnv: [{name: GOGC, value: "50"}]
extraVolumes: [{name: audit, emptyDir: {}}]
extraVolumeMounts: [{name: audit, mountPath: /audit}]
podSecurityContext: {runAsUser: null, runAsGroup: null, fsGroup: null}
`

func TestChart(t *testing.T) {
	const monitored = "ConfigMap ConfigMap NetworkPolicy Pod PodDisruptionBudget PrometheusRule"
	for _, tc := range []struct {
		name   string
		layers []string
		kinds  string
	}{
		{"default", nil, "ConfigMap Pod PodDisruptionBudget Secret Service Service StatefulSet"},
		{"one node", []string{"one-node-values.yaml"}, "ConfigMap Pod PodDisruptionBudget Secret Service Service StatefulSet"},
		{"TLS", []string{"tls-values.yaml"}, "Certificate ConfigMap Pod PodDisruptionBudget Secret Service Service StatefulSet"},
		{"monitoring", []string{"monitoring-values.yaml"}, monitored + " Secret Service Service ServiceMonitor StatefulSet"},
		{"monitoring with TLS", []string{"monitoring-values.yaml", "tls-values.yaml"}, "Certificate " + monitored + " Secret Service Service ServiceMonitor StatefulSet"},
		{"everything", []string{"monitoring-values.yaml", everything}, monitored + " Service Service ServiceMonitor StatefulSet"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			checkLint(t, values(t, tc.layers...))
			r := fresh().with(t, tc.layers...)
			var kinds []string
			for _, o := range r.objects {
				kinds = append(kinds, o.GetObjectKind().GroupVersionKind().Kind)
			}
			if slices.Sort(kinds); strings.Join(kinds, " ") != tc.kinds {
				t.Errorf("the objects are %v, want %s", kinds, tc.kinds)
			}
			checkNames(t, r)
			checkSelectors(t, r)
			checkPorts(t, r)
			checkPod(t, r, &one[*appsv1.StatefulSet](t, r).Spec.Template.Spec, "data")
			checkPod(t, r, &one[*corev1.Pod](t, r).Spec)
			if !strings.Contains(r.notes, "://orders-millrace.shop.svc.cluster.local:63") {
				t.Errorf("the notes name no address:\n%s", r.notes)
			}
		})
	}
}

// checkLint is helm lint --strict.
func checkLint(t *testing.T, values map[string]any) {
	t.Helper()
	version, err := common.ParseKubeVersion("1.37.0")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range lint.RunAll(chartDir, values, "shop", lint.WithKubeVersion(version)).Messages {
		if m.Severity >= support.WarningSev {
			t.Errorf("helm lint: %v", m)
		}
	}
}

// checkNames applies the API server's rules for names and labels.
func checkNames(t *testing.T, r *release) {
	t.Helper()
	for _, o := range r.objects {
		faults := validation.IsDNS1035Label(o.GetName())
		for _, value := range o.GetLabels() {
			faults = append(faults, validation.IsValidLabelValue(value)...)
		}
		if len(faults) > 0 || o.GetNamespace() != r.namespace {
			t.Errorf("%T %s in the namespace %q: %v", o, o.GetName(), o.GetNamespace(), faults)
		}
	}
}

func selects(t *testing.T, s *metav1.LabelSelector, set map[string]string) bool {
	t.Helper()
	selector, err := metav1.LabelSelectorAsSelector(s)
	if err != nil {
		t.Fatal(err)
	}
	return selector.Matches(labels.Set(set))
}

// checkSelectors shows that each selector finds the nodes, and neither the test pod nor the nodes of another release.
func checkSelectors(t *testing.T, r *release) {
	t.Helper()
	set := one[*appsv1.StatefulSet](t, r)
	selectors := map[string]*metav1.LabelSelector{"StatefulSet": set.Spec.Selector, "budget": one[*policyv1.PodDisruptionBudget](t, r).Spec.Selector}
	for _, s := range all[*corev1.Service](r) {
		selectors[s.Name] = &metav1.LabelSelector{MatchLabels: s.Spec.Selector}
	}
	for _, p := range all[*networkingv1.NetworkPolicy](r) {
		selectors["policy"], selectors["policy's peers"] = &p.Spec.PodSelector, p.Spec.Ingress[0].From[0].PodSelector
	}
	apart := set.Spec.Template.Spec.Affinity.PodAntiAffinity
	for _, term := range apart.RequiredDuringSchedulingIgnoredDuringExecution {
		selectors[term.TopologyKey] = term.LabelSelector
	}
	for _, term := range apart.PreferredDuringSchedulingIgnoredDuringExecution {
		selectors[term.PodAffinityTerm.TopologyKey] = term.PodAffinityTerm.LabelSelector
	}
	other := one[*appsv1.StatefulSet](t, (&release{name: "other", namespace: r.namespace}).with(t))
	for name, s := range selectors {
		if !selects(t, s, set.Spec.Template.Labels) || selects(t, s, one[*corev1.Pod](t, r).Labels) || selects(t, s, other.Spec.Template.Labels) {
			t.Errorf("%s: %v does not select exactly the nodes", name, s.MatchLabels)
		}
	}
	if headless := named[*corev1.Service](t, r, set.Spec.ServiceName).Spec; headless.ClusterIP != "None" || !headless.PublishNotReadyAddresses {
		t.Errorf("%s gives no names to pods that are not ready", set.Spec.ServiceName)
	}
	for _, m := range all[*promv1.ServiceMonitor](r) {
		for _, s := range all[*corev1.Service](r) {
			if selects(t, &m.Spec.Selector, s.Labels) != (s.Name == set.Spec.ServiceName) {
				t.Errorf("the ServiceMonitor must select the headless Service alone, and fails for %s", s.Name)
			}
		}
	}
}

// portNumber returns the number of a container's port with a name, or 0.
func portNumber(c *corev1.Container, name string, protocol corev1.Protocol) int {
	for _, p := range c.Ports {
		if p.Name == name && cmp.Or(p.Protocol, corev1.ProtocolTCP) == cmp.Or(protocol, corev1.ProtocolTCP) {
			return int(p.ContainerPort)
		}
	}
	return 0
}

// checkPorts shows that each named port exists, and that the policy forgets none.
func checkPorts(t *testing.T, r *release) {
	t.Helper()
	set := one[*appsv1.StatefulSet](t, r)
	c := &set.Spec.Template.Spec.Containers[0]
	exists := func(user string, port intstr.IntOrString, protocol corev1.Protocol) {
		if portNumber(c, port.StrVal, protocol) == 0 {
			t.Errorf("%s: the container has no port %s %s", user, port.String(), protocol)
		}
	}
	for _, probe := range []*corev1.Probe{c.StartupProbe, c.LivenessProbe, c.ReadinessProbe} {
		exists("probe", probe.HTTPGet.Port, "")
	}
	for _, s := range all[*corev1.Service](r) {
		for _, p := range s.Spec.Ports {
			exists(s.Name, p.TargetPort, p.Protocol)
		}
	}
	for _, policy := range all[*networkingv1.NetworkPolicy](r) {
		open := 0
		for _, rule := range policy.Spec.Ingress {
			for _, p := range rule.Ports {
				exists("policy", *p.Port, *cmp.Or(p.Protocol, new(corev1.ProtocolTCP)))
				open++
			}
		}
		if open != len(c.Ports) {
			t.Errorf("the policy opens %d of %d ports", open, len(c.Ports))
		}
	}
	for _, m := range all[*promv1.ServiceMonitor](r) {
		ports := named[*corev1.Service](t, r, set.Spec.ServiceName).Spec.Ports
		if !slices.ContainsFunc(ports, func(p corev1.ServicePort) bool { return p.Name == m.Spec.Endpoints[0].Port }) {
			t.Errorf("the ServiceMonitor's port %s does not exist", m.Spec.Endpoints[0].Port)
		}
	}
}

// checkPod shows that the mounts and ConfigMaps of a pod exist, and that it has the fields that the Pod Security
// Standard "restricted" demands. claims are further volumes.
func checkPod(t *testing.T, r *release, pod *corev1.PodSpec, claims ...string) {
	t.Helper()
	volumes, c := claims, &pod.Containers[0]
	for _, v := range pod.Volumes {
		volumes = append(volumes, v.Name)
	}
	for _, m := range c.VolumeMounts {
		if !slices.Contains(volumes, m.Name) {
			t.Errorf("%s mounts %s, which is no volume", c.Name, m.Name)
		}
	}
	for _, from := range c.EnvFrom {
		if from.ConfigMapRef != nil {
			named[*corev1.ConfigMap](t, r, from.ConfigMapRef.Name)
		}
	}
	p, s := pod.SecurityContext, c.SecurityContext
	if !*p.RunAsNonRoot || p.SeccompProfile.Type != corev1.SeccompProfileTypeRuntimeDefault ||
		*s.AllowPrivilegeEscalation || !*s.ReadOnlyRootFilesystem || !slices.Contains(s.Capabilities.Drop, "ALL") {
		t.Errorf("%s is not restricted: %v, %v", c.Name, p, s)
	}
}

func TestLongestName(t *testing.T) {
	r := (&release{name: strings.Repeat("a", 53), namespace: "123"}).with(t, "monitoring-values.yaml", "tls-values.yaml")
	checkNames(t, r)
	if name := one[*appsv1.StatefulSet](t, r).Name; len(name) > 52 {
		t.Errorf("%s is too long for the label with the revision of its pods", name)
	}
}

func TestSettings(t *testing.T) {
	pod := one[*appsv1.StatefulSet](t, fresh().with(t, everything)).Spec.Template.Spec
	if pod.ServiceAccountName != "streams" {
		t.Errorf("the pods run as %q", pod.ServiceAccountName)
	}
	args := pod.Containers[0].Args
	for _, want := range []string{"--log-records=1000000", "--enable-flush=true", "--metrics-streams=a:*,b", "--tier=s3://cold/a?region=r&endpoint=https://s3.example.com"} {
		if !slices.Contains(args, want) {
			t.Errorf("%s is not in %q", want, args)
		}
	}
}

// TestEmptyPeerList shows that no rule lacks its sources, because such a rule admits everybody.
func TestEmptyPeerList(t *testing.T) {
	r := fresh().with(t, "networkPolicy: {enabled: true, clientsFrom: [], httpFrom: []}")
	for _, rule := range one[*networkingv1.NetworkPolicy](t, r).Spec.Ingress {
		if len(rule.From) != 1 || rule.From[0].PodSelector.MatchLabels["app.kubernetes.io/instance"] != r.name {
			t.Errorf("%v admits %v", rule.Ports, rule.From)
		}
	}
}

func TestWrongValues(t *testing.T) {
	for layer, name := range map[string]string{
		"replicas: 3":                                            "'replicas'",
		"replicaCount: 0":                                        "/replicaCount",
		"replicationFactor: 7":                                   "/replicationFactor",
		"memory: 1Gi":                                            "/memory",
		"memory: 32MiB":                                          "memory: 32MiB is less",
		"memory: 1025MiB":                                        "memory: 1025MiB is more than two thirds",
		"resources: {limits: {memory: 1.4Gi}}":                   "resources.limits.memory",
		"resources: {limits: {memory: 1536M}}":                   "resources.limits.memory",
		"resources: {limits: {memory: 1610612735}}":              "resources.limits.memory",
		"persistence: {size: 20GB}":                              "/persistence/size",
		"locality: {pods: [a, b, c]}":                            "/locality/pods",
		"locality: {pods: [zone=a, zone=b]}":                     "2 places for 3 pods",
		"locality: {fromLabels: perhaps}":                        "/locality/fromLabels",
		"offline: true":                                          "updateStrategy=OnDelete",
		"backup: {schedule: '@daily'}":                           "needs a repository",
		"backup: {repository: /tmp/a}":                           "/backup/repository",
		"restore: {from: /backups/a}":                            "restore.from: a directory needs",
		"antiAffinity: hard":                                     "/antiAffinity",
		"terminationGracePeriodSeconds: 30":                      "/terminationGracePeriodSeconds",
		"tls: {enable: true}":                                    "'enable'",
		"tls: {authClients: true}":                               "/tls/authClients",
		"tls: {enabled: true}":                                   "tls.existingSecret",
		"tls: {existingSecret: mine}":                            "tls.enabled",
		"settings: {requirepass: visible}":                       "settings.requirepass",
		"monitoring: {prometheusRule: {enabled: true}}":          "monitoring.serviceMonitor",
		"monitoring: {serviceMonitor: {interval: every minute}}": "/monitoring/serviceMonitor/interval",
	} {
		if _, err := fresh().render(values(t, layer)); !strings.Contains(fmt.Sprint(err), name) {
			t.Errorf("%s: %v, want an error with %s", layer, err, name)
		}
	}
	for _, limit := range []string{"1.5Gi", "2G", "1610612736", "null"} {
		fresh().with(t, "resources: {limits: {memory: "+limit+"}}")
	}
}

func TestExposedServiceNeedsTLS(t *testing.T) {
	for _, kind := range []string{"NodePort", "LoadBalancer"} {
		exposed := "service: {type: " + kind + "}"
		for _, plain := range []string{"tls: {enabled: false}", "tls: {enabled: true, required: false, existingSecret: mine}"} {
			if _, err := fresh().render(values(t, exposed, plain)); !strings.Contains(fmt.Sprint(err), "service.allowPlaintext") {
				t.Errorf("%s with %s: %v", kind, plain, err)
			}
			fresh().with(t, exposed, plain, "service: {allowPlaintext: true}")
		}
		fresh().with(t, exposed, "tls-values.yaml")
	}
}

func TestUpgrade(t *testing.T) {
	first := fresh().with(t, "replicaCount: 5")
	secrets := func(r *release) map[string][]byte { return one[*corev1.Secret](t, r).Data }
	spec := func(r *release) appsv1.StatefulSetSpec { return one[*appsv1.StatefulSet](t, r).Spec }

	if reflect.DeepEqual(secrets(first), secrets(fresh().with(t))) {
		t.Error("two installations have the same secrets")
	}
	second := first.with(t, "replicaCount: 7")
	if !reflect.DeepEqual(secrets(first), secrets(second)) {
		t.Error("an upgrade has changed the secrets")
	}
	if !reflect.DeepEqual(spec(first).Template, spec(second).Template) {
		t.Error("more nodes have another pod template, so that all pods would restart")
	}

	if _, err := first.render(values(t, "replicaCount: 3", "scaleInTo: 4")); !strings.Contains(fmt.Sprint(err), "decommission") {
		t.Errorf("fewer nodes without scaleInTo: %v", err)
	}
	first.with(t, "replicaCount: 3", "scaleInTo: 3")
	if _, err := first.render(values(t, "replicaCount: 6", "scaleInTo: 3")); !strings.Contains(fmt.Sprint(err), "set it to 0") {
		t.Errorf("more nodes with the scaleInTo of an earlier upgrade: %v", err)
	}

	own := fresh().with(t, "auth: {existingSecret: mine}")
	if _, err := own.render(values(t)); !strings.Contains(fmt.Sprint(err), "auth.existingSecret") {
		t.Errorf("an upgrade that forgets the Secret in use: %v", err)
	}
}
