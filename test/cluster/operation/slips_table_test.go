package operation

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"millrace/admin"
)

// A slip gives one node a wrong value of some settings.
type slip struct {
	name string
	// args follow the right arguments. The words in capitals stand for the values of slipRig.words.
	args string
	// named has the codes of problems, of which the status of an intact node must show one. It is empty if the value is ignored,
	// or is one that an operator may mean.
	named []string
	// outside says that the node cannot serve as a member with these values. Otherwise it gets the leadership of the shard.
	outside bool
	// tier says that the values concern the bucket. Entries then become cold during the slip, and the node need not lead.
	tier bool
}

var missed = []string{admin.NodeUnreachable.Code, admin.ReplicaSilent.Code, admin.LinkBroken.Code}

// slips has a wrong value of each setting that can reach other nodes.
var slips = []slip{
	{name: "placement", args: "--shards=7 --replicas=1 --bootstrap-expect=1 --locality=region=elsewhere --auto-replace"},
	{name: "limits and times", args: "--leader-timeout=5s --dead-after=1m --vacuum-every=1m --log-records=64 --memory=64MiB --large-rate=1MiB --tier-cache=0 --config=WRONG_CONFIG"},
	{name: "what clients see", args: "--default-db=5 --keyspace-scope=node --sentinel-names=other=2 --sentinel-addr=127.0.0.1:0 --mirror-password-file=WRONG_SECRET"},
	{name: "rules", args: "--stream-policies-file= --stream-policies=WRONG_RULES", named: []string{admin.PoliciesWait.Code}},
	{name: "file of rules", args: "--stream-policies-file=WRONG_RULES_FILE", named: []string{admin.PoliciesWait.Code}},
	{name: "no rules", args: "--stream-policies-file= --stream-policies=", named: []string{admin.PoliciesWait.Code}},
	{name: "bucket", args: "--tier=WRONG_BUCKET", named: []string{admin.TierUnreachable.Code}, tier: true},
	{name: "no bucket", args: "--tier= --tier-identity-file=", named: []string{admin.TierUnreachable.Code}, tier: true},
	{name: "identity", args: "--tier-identity-file=WRONG_IDENTITY", named: []string{admin.TierIdentityMissing.Code, admin.TierDiffers.Code}, tier: true},
	{name: "no identity", args: "--tier-identity-file=", named: []string{admin.TierIdentityMissing.Code, admin.TierDiffers.Code}, tier: true},
	{name: "ports for clients", args: "--client-addr=127.0.0.1:0 --http-addr=127.0.0.1:0 --tls-port=FREE_PORT --port=0"},
	{name: "advertised client address", args: "--advertise-client=INTACT_CLIENT"},
	{name: "ports for nodes", args: "--peer-addr=127.0.0.1:0 --gossip-addr=127.0.0.1:0"},
	{name: "advertised host", args: "--advertise=127.0.0.2", outside: true},
	{name: "cluster secret", args: "--cluster-secret-file=WRONG_SECRET", named: missed, outside: true},
	{name: "no certificate", args: "--peer-tls=no", named: missed, outside: true},
	{name: "certificate", args: "--tls-cert-file=WRONG_CERT --tls-key-file=WRONG_KEY", named: missed, outside: true},
	{name: "authority", args: "--tls-ca-cert-file=WRONG_CA", named: missed, outside: true},
	{name: "files for peers", args: "--peer-tls-cert-file=WRONG_CERT --peer-tls-key-file=WRONG_KEY --peer-tls-ca-cert-file=WRONG_CA", named: missed, outside: true},
	{name: "password", args: "--requirepass-file= --requirepass=mistyped", named: []string{"password-differs"}},
	{name: "password file", args: "--requirepass-file=WRONG_SECRET", named: []string{"password-differs"}},
	{name: "no password", args: "--requirepass-file= --http-token-file="},
	{name: "join", args: "--join=STRANGER_GOSSIP", named: []string{"outsider-refused"}},
	{name: "directory of another cluster", args: "--data=FOREIGN_DIR", named: missed, outside: true},
	{name: "empty directory", args: "--data=EMPTY_DIR", named: missed, outside: true},
}

// localFlags stay on their node: no other node reads them, and no answer to the client of another node depends on them.
var localFlags = strings.Fields(`audit-log ballast console enable-debug enable-flush enable-shutdown http-hosts http-tls http-tls-auth-clients
	http-tls-ca-cert-file http-tls-cert-file http-tls-key-file log-format log-level metrics-auth metrics-streams metrics-top otlp-endpoint pprof
	tls-auth-clients trace-entries trace-names trace-ratio`)

// TestEachFlagHasItsSlip makes the author of a new flag decide whether it can reach other nodes. A test of cmd/millrace keeps
// the page of settings equal to the flags.
func TestEachFlagHasItsSlip(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/settings.md")
	if err != nil {
		t.Fatal(err)
	}
	decided := map[string]bool{}
	for _, s := range slips {
		for arg := range strings.FieldsSeq(s.args) {
			flag, _, _ := strings.Cut(strings.TrimPrefix(arg, "--"), "=")
			decided[flag] = true
		}
	}
	for _, flag := range localFlags {
		if decided[flag] {
			t.Errorf("--%s has a slip, and is listed as local", flag)
		}
		decided[flag] = true
	}
	for _, m := range regexp.MustCompile("(?m)^\\| `--([a-z0-9-]+)[^`]*` \\|").FindAllSubmatch(page, -1) {
		flag := string(m[1])
		if !decided[flag] {
			t.Errorf("--%s needs a row in slips, or a place in localFlags", flag)
		}
		delete(decided, flag)
	}
	if len(decided) > 0 {
		t.Errorf("the server has no flags %q", slices.Sorted(maps.Keys(decided)))
	}
}
