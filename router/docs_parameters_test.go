package router

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"millrace/state"
)

// parameterNotes explains each parameter of CONFIG GET.
var parameterNotes = map[string]string{
	"acllog-max-len":             "Entries that ACL LOG keeps.",
	"appendfsync":                "`always`: every write is synced.",
	"appendonly":                 "`yes`: every write is in a log.",
	"bind":                       "The host of `--client-addr`.",
	"client-output-buffer-limit": "Bytes of replies that may [wait for a client](../how-to/sizing.md#memory-of-clients).",
	"client-query-buffer-limit":  "Bytes of commands that one client may have in flight.",
	"cluster-enabled":            "`yes`, also on a single node; `no` in the databases 1 to 15.",
	"daemonize":                  "`no`.",
	"databases":                  "`16`.",
	"dir":                        "The directory of `--data`.",
	"keyspace-scope":             "`cluster` or `node`: [the keys that DBSIZE and SCAN see](../how-to/applications.md#counting-keys-with-a-cluster-aware-client).",
	"large-rate":                 "Bytes per second for [large commands and replies](../how-to/sizing.md#keep-small-commands-fast), such as `4mb`; 0 means no limit.",
	"latency-monitor-threshold":  "Milliseconds from which LATENCY records an event; 0 records none.",
	"latency-tracking":           "`yes`.",
	"loglevel":                   "`debug`, `verbose`, `notice`, `warning` or `nothing`. The last one still logs errors.",
	"maxclients":                 "Connections of clients; [the limit of open files](../how-to/sizing.md#open-files) bounds it.",
	"maxmemory":                  "`0`: memory does not bound the data.",
	"maxmemory-clients":          "Bytes that all clients together may hold: a quarter of `memory-budget`.",
	"maxmemory-policy":           "`noeviction`.",
	"memory-budget":              "The budget of `--memory`, in bytes. INFO has it as `memory_budget`.",
	"notify-keyspace-events":     "Empty: there are no keyspace events.",
	"pop-lease":                  "Seconds after which [a popped element returns](../design/pops.md) if its reply was not confirmed; 30 at first. 0 turns leases off.",
	"port":                       "The port for clients without TLS.",
	"protected-mode":             "`yes`: without a password or a certificate, only clients on the same machine are served.",
	"proto-max-bulk-len":         "Bytes of the largest command.",
	"replica-read-only":          "`yes`.",
	"requirepass":                "The password of the user `default`. CONFIG GET does not show it.",
	"save":                       "Empty: there are no RDB snapshots.",
	"script-budget":              "The [budget of a script](scripts.md#budget), from 1 to 16; 8 by default.",
	"slave-read-only":            "`yes`.",
	"slowlog-log-slower-than":    "Microseconds of work from which a command goes to the slow log; 0 logs all, -1 none. Waits for a sync or for other commands do not count.",
	"slowlog-max-len":            "Entries that the slow log keeps.",
	"stream-idmp-duration":       "Seconds for which a stream remembers an IDMP token, unless XCFGSET gives it another time.",
	"stream-idmp-maxsize":        "IDMP tokens that a stream remembers of each producer, unless XCFGSET gives it another number.",
	"stream-node-max-bytes":      "As in Redis: bytes of the runs of entries that a trim with `~` deletes as a whole.",
	"stream-node-max-entries":    "As in Redis: entries of such a run.",
	"stream-policies":            "[Policies for streams](../how-to/retention.md#set-a-policy-for-many-streams), by patterns of names.",
	"timeout":                    "Seconds after which an idle client is closed; 0 closes none.",
	"tls-port":                   "The port for clients with TLS.",
}

// TestParametersPage fails when docs/reference/parameters.md differs from the table of parameters.
func TestParametersPage(t *testing.T) {
	reach := map[string]string{}
	for _, p := range parameters {
		if reach[p.name] = "-"; p.at != nil || p.parse != nil {
			reach[p.name] = "one node"
		}
	}
	for _, name := range append(state.SettingNames(), passwordSetting) {
		reach[name] = "the cluster"
	}
	names := slices.Sorted(maps.Keys(reach))
	if explained := slices.Sorted(maps.Keys(parameterNotes)); !slices.Equal(names, explained) {
		t.Errorf("the parameters are %v, but parameterNotes has %v", names, explained)
	}
	var page strings.Builder
	page.WriteString("# Parameters\n\n<!-- Made by `make docs` from router/settings.go and router/docs_parameters_test.go. -->\n\n" +
		"CONFIG GET and `millrace config get` show these parameters of a running node. A change for *one node* holds until that node stops.\n" +
		"A change for *the cluster* holds for all nodes, and outlives restarts. The other parameters exist because tools for Redis ask for them.\n" +
		"[Settings](settings.md) are given when a node starts. Sizes and durations may have [units](values.md).\n\n| parameter | CONFIG SET changes it for | meaning |\n|---|---|---|\n")
	for _, name := range names {
		fmt.Fprintf(&page, "| `%s` | %s | %s |\n", name, reach[name], parameterNotes[name])
	}
	const file = "../docs/reference/parameters.md"
	if *rewrite {
		if err := os.WriteFile(file, []byte(page.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if have, err := os.ReadFile(file); string(have) != page.String() {
		t.Errorf("%s is stale: run make docs (%v)", file, err)
	}
}
