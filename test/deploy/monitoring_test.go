package deploy

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	promv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

func readFile(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestDashboards(t *testing.T) {
	got := named[*corev1.ConfigMap](t, fresh().with(t, "monitoring-values.yaml"), "orders-millrace-dashboards").Data
	originals, _ := filepath.Glob("../../deploy/grafana/*.json") // the pattern is valid
	if len(got) == 0 || len(got) != len(originals) {
		t.Fatalf("%d dashboards, want %d", len(got), len(originals))
	}
	for _, path := range originals {
		if strings.TrimSpace(got["millrace-"+filepath.Base(path)]) != strings.TrimSpace(readFile(t, path)) {
			t.Errorf("the ConfigMap does not have %s as it is", path)
		}
	}
}

// TestRulesAreTheOriginals shows that the chart adds its job to the original rules, and changes no more of them.
func TestRulesAreTheOriginals(t *testing.T) {
	r := fresh().with(t, "monitoring-values.yaml")
	job := fmt.Sprintf("job=%q", *one[*promv1.ServiceMonitor](t, r).Spec.Endpoints[0].RelabelConfigs[0].Replacement)
	withoutJob := strings.NewReplacer("{"+job+"}", "", job+",", "", `{job=~"millrace.*"}`, "")
	groups := one[*promv1.PrometheusRule](t, r).Spec.Groups
	for i, file := range []string{"millrace.rules.yml", "millrace.alerts.yml"} {
		var original promv1.PrometheusRuleSpec
		if err := yaml.UnmarshalStrict([]byte(readFile(t, "../../deploy/prometheus/"+file)), &original); err != nil {
			t.Fatal(err)
		}
		if len(original.Groups) != 1 || len(original.Groups[0].Rules) != len(groups[i].Rules) {
			t.Fatalf("%s has other rules than the chart", file)
		}
		for j, want := range original.Groups[0].Rules {
			got := groups[i].Rules[j].Expr.String()
			if withoutJob.Replace(got) != withoutJob.Replace(want.Expr.String()) {
				t.Errorf("%s became %s", want.Expr.String(), got)
			}
			// The job's name has the word millrace once, and so has each metric but up.
			if metrics := strings.Count(withoutJob.Replace(got), "millrace"); strings.Count(got, job) != max(metrics, 1) {
				t.Errorf("a selector lacks the job: %s", got)
			}
		}
	}
}

// ruleTest is a test for promtool. Two of this release's three pods exist. One of them is down, like a pod of
// another release.
const ruleTest = `
rule_files: [rules.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="millrace/shop/orders-millrace",instance="orders-millrace-0"}', values: 1x20}
      - {series: 'up{job="millrace/shop/orders-millrace",instance="orders-millrace-1"}', values: 0x20}
      - {series: 'up{job="millrace/shop/orders-millrace",instance="orders-millrace-2"}', values: _x10 1x10}
      - {series: 'up{job="millrace/shop/other",instance="other-0"}', values: 0x20}
    alert_rule_test:
      - eval_time: 6m
        alertname: MillraceNodeDown
        exp_alerts:
          - exp_labels: {job: millrace/shop/orders-millrace, instance: orders-millrace-1, namespace: shop, severity: warning, code: node-unreachable}
            exp_annotations: {summary: orders-millrace-1 does not answer., runbook_url: "%[1]s"}
      - eval_time: 6m
        alertname: MillracePodMissing
        exp_alerts:
          - exp_labels: {job: millrace/shop/orders-millrace, namespace: shop, severity: warning, code: node-unreachable}
            exp_annotations: {summary: Prometheus finds 2 of 3 pods., runbook_url: "%[1]s"}
      - eval_time: 15m
        alertname: MillracePodMissing
`

func TestRulesInPrometheus(t *testing.T) {
	r := fresh().with(t, "monitoring-values.yaml", `monitoring: {prometheusRule: {runbookBase: "https://example.com/"}}`)
	spec := one[*promv1.PrometheusRule](t, r).Spec
	runbook := spec.Groups[1].Rules[0].Annotations["runbook_url"]
	if !strings.HasPrefix(runbook, "https://example.com/docs/") {
		t.Errorf("the runbook is at %s", runbook)
	}
	checkRules(t, spec, fmt.Sprintf(ruleTest, runbook))
}

// backupRuleTest has a CronJob that succeeds once after ten hours, one that never does, and one without series.
const backupRuleTest = `
rule_files: [rules.yml]
evaluation_interval: 5m
tests:
  - interval: 5m
    input_series:
      - &created {series: 'kube_cronjob_created{namespace="shop",cronjob="orders-millrace-backup"}', values: 18000x480}
      - {series: 'kube_cronjob_status_last_successful_time{namespace="shop",cronjob="orders-millrace-backup"}', values: _x120 36000x360}
    alert_rule_test:
      - {eval_time: 35h, alertname: MillraceBackupMissing}
      - eval_time: 37h
        alertname: MillraceBackupMissing
        exp_alerts: &fires
          - exp_labels: {job: millrace/shop/orders-millrace, namespace: shop, severity: warning}
            exp_annotations: {summary: No backup of the last 26 h is known. Read the logs of the CronJob orders-millrace-backup.}
  - interval: 5m
    input_series: [*created]
    alert_rule_test:
      - {eval_time: 30h, alertname: MillraceBackupMissing}
      - {eval_time: 32h, alertname: MillraceBackupMissing, exp_alerts: *fires}
  - interval: 5m
    alert_rule_test:
      - {eval_time: 27h, alertname: MillraceBackupMissing, exp_alerts: *fires}
`

func TestBackupAlert(t *testing.T) {
	r := fresh().with(t, "monitoring-values.yaml", dailyBackups)
	checkRules(t, one[*promv1.PrometheusRule](t, r).Spec, backupRuleTest)
}

// checkRules runs a test of promtool.
func checkRules(t *testing.T, spec promv1.PrometheusRuleSpec, test string) {
	t.Helper()
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Fatal("promtool is missing: install the package prometheus")
	}
	rules, err := yaml.Marshal(spec)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for name, content := range map[string][]byte{"rules.yml": rules, "test.yml": []byte(test)} {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if out, err := exec.Command("promtool", "test", "rules", filepath.Join(dir, "test.yml")).CombinedOutput(); err != nil {
		t.Errorf("promtool: %v\n%s", err, out)
	}
}
