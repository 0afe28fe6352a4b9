// Package imports checks the dependencies between packages, so that they keep pointing in
// one direction.

package imports

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// rule forbids a package, and all packages below it, to import others, and gives a reason.
type rule struct {
	pkg    string
	except []string // packages below pkg to which the rule does not apply
	forbid []string // import paths; a trailing "/…" includes all packages below
	allow  []string // packages that match forbid but are allowed
	why    string
}

var rules = slices.Concat(layerRules(), stateRules(), packageRules)

// layers are the directories of internal/, from the bottom up; see internal/doc.go.
var layers = []string{"base", "lang", "format", "state", "service", "tool"}

func layerRules() (list []rule) {
	upper := []string{"millrace/shard/…", "millrace/raftlog/…", "millrace/placement", "millrace/router/…", "millrace/node/…", "millrace/stream"}
	for i, layer := range layers[:len(layers)-1] {
		r := rule{pkg: "millrace/internal/" + layer, forbid: slices.Clone(upper), why: "the layers of internal/ import only downwards"}
		for _, above := range layers[i+1:] {
			r.forbid = append(r.forbid, "millrace/internal/"+above+"/…")
		}
		list = append(list, r)
	}
	return list
}

// stateRules keeps the packages of the state machine apart. A new directory there may import only keyspace.
func stateRules() (list []rule) {
	const state = "millrace/internal/state"
	allowed := map[string][]string{
		"pop":     {state + "/list", state + "/collection"},
		"script":  {state + "/generic"},
		"streams": {state + "/txn"},
	}
	dirs, _ := os.ReadDir("../../internal/state") // without them, the rule for the whole directory fails
	for _, d := range dirs {
		if name := d.Name(); d.IsDir() && name != "statetest" && name != "testdata" {
			list = append(list, rule{
				pkg: state + "/" + name, forbid: []string{state + "/…"}, allow: append(allowed[name], state+"/keyspace"),
				why: "the key space knows no data type, and a type knows no other",
			})
		}
	}
	return list
}

var packageRules = []rule{
	{
		pkg:    "millrace/stream",
		except: []string{"millrace/stream/rdb"},
		forbid: []string{"millrace/…"},
		allow: []string{
			"millrace/command", "millrace/kv", "millrace/resp", "millrace/internal/lang/glob", "millrace/internal/state", "millrace/internal/state/generic", "millrace/internal/state/keyspace",
			"millrace/internal/state/pop", "millrace/internal/state/script", "millrace/internal/state/streams",
		},
		why: "it only forwards released names",
	},
	{
		pkg:    "millrace/internal/state",
		except: []string{"millrace/internal/state/statetest"},
		forbid: []string{"time", "math/rand", "math/rand/v2", "crypto/rand", "net/…", "net", "os/…", "os", "context", "sync", "github.com/…", "millrace/shard", "millrace/router", "millrace/node/…"},
		allow:  []string{"github.com/zeebo/xxh3", "github.com/google/btree"}, // a hash and an ordered set, which are the same on every replica
		why:    "a command that can see a clock, chance or another goroutine can diverge between replicas",
	},
	{
		pkg:    "millrace/stream/rdb",
		forbid: []string{"millrace/…", "time", "math/rand/v2", "os", "net"},
		why:    "a format is bytes and values; it knows neither commands nor state",
	},
	{
		pkg:    "millrace/internal/format/intent",
		forbid: []string{"millrace/…", "time", "os", "math/rand/v2"},
		allow:  []string{"millrace/internal/base/wire", "millrace/kv", "millrace/resp"},
		why:    "the state machine stores these forms, so they must be the same on every replica",
	},
	{
		pkg:    "millrace/internal/service/pubsub",
		forbid: []string{"millrace/router", "millrace/node/…", "millrace/shard", "millrace/stream/…", "millrace/internal/state/…", "net"},
		why:    "it knows a shard only by its pages, and a connection only as a Sink",
	},
	{
		pkg:    "millrace/internal/service/courier",
		forbid: []string{"millrace/router", "millrace/node/…", "millrace/shard", "net"},
		why:    "routers and leaders drive intents alike, through a fanout.Cluster",
	},
	{
		pkg:    "millrace/internal/service/tier/keeper",
		forbid: []string{"millrace/router", "millrace/node/…", "millrace/shard", "millrace/stream/…", "millrace/internal/state/…", "millrace/placement"},
		why:    "it knows a shard only by the commands of package cold",
	},
	{
		pkg:    "millrace/internal/lang/filter",
		forbid: []string{"millrace/…", "time", "os", "math/rand/v2"},
		why:    "every replica must come to the same verdict",
	},
	{
		pkg:    "millrace/internal/lang/lua",
		forbid: []string{"millrace/…", "time", "os", "math/rand", "math/rand/v2", "crypto/rand", "github.com/yuin/gopher-lua"},
		allow:  []string{"millrace/resp", "millrace/internal/lang/lua/portable"},
		why:    "a script must have the same result and cost on every replica",
	},
	{
		pkg:    "millrace/internal/base/input",
		forbid: []string{"millrace/…", "os", "net"},
		why:    "a value means the same on every machine",
	},
	{
		pkg:    "millrace/internal/base/address",
		forbid: []string{"millrace/…"},
		why:    "it only reads text, for the node and the command line",
	},
	{
		pkg:    "millrace/internal/lang/glob",
		forbid: []string{"millrace/…"},
		why:    "it only matches bytes",
	},
	{
		pkg:    "millrace/internal/format/op",
		forbid: []string{"millrace/…"},
		why:    "the state machine and all its callers share these names",
	},
	{
		pkg:    "millrace/internal/format/hashtag",
		forbid: []string{"millrace/…"},
		allow:  []string{"millrace/kv"},
		why:    "it only compares names, for the router and for clients",
	},
	{
		pkg:    "millrace/internal/format/database",
		forbid: []string{"millrace/…"},
		allow:  []string{"millrace/command", "millrace/kv"},
		why:    "it only maps names, for the router, the state machine and clients",
	},
	{
		pkg:    "millrace/internal/base/textfile",
		forbid: []string{"millrace/…"},
		why:    "it decodes text, and knows no format",
	},
	{
		pkg:    "millrace/internal/base/wire",
		forbid: []string{"millrace/…"},
		why:    "it reads fields, and knows no format",
	},
	{
		pkg:    "millrace/internal/service/membership",
		forbid: []string{"millrace/…", "github.com/…", "os", "net"},
		allow:  []string{"millrace/internal/service/witness", "millrace/internal/format/epoch", "millrace/internal/format/logpos", "millrace/internal/base/wire"},
		why:    "it decides on stated facts, and collects none",
	},
	{
		pkg:    "millrace/internal/service/witness",
		forbid: []string{"millrace/…", "github.com/…", "os", "net"},
		allow:  []string{"millrace/internal/format/epoch", "millrace/internal/format/logpos", "millrace/internal/base/wire"},
		why:    "replicas, connections and the node share it, so it knows none of them",
	},
	{
		pkg:    "millrace/internal/base/sizes",
		forbid: []string{"millrace/…"},
		why:    "it is a table of constants, for packages that do not know each other",
	},
	{
		pkg:    "millrace/acl",
		forbid: []string{"millrace/stream/…", "millrace/internal/state/…", "millrace/shard", "millrace/router", "millrace/node/…"},
		why:    "a user's rules need only the description of a command",
	},
	{
		pkg:    "millrace/internal/lang/cron",
		forbid: []string{"millrace/…"},
		why:    "it only computes times",
	},
	{
		pkg:    "millrace/internal/service/dispatch",
		forbid: []string{"millrace/…", "net"},
		allow: []string{"millrace/call", "millrace/internal/base/mutant", "millrace/internal/base/sizes", "millrace/internal/base/tick", "millrace/internal/base/timing",
			"millrace/internal/base/replybuf", "millrace/internal/base/wake"},
		why: "it takes calls to leaders for the router and for the node, and knows neither commands nor connections",
	},
	{
		pkg:    "millrace/internal/service/objstore",
		forbid: []string{"millrace/…"},
		allow:  []string{"millrace/internal/base/durable", "millrace/internal/base/tick"},
		why:    "it keeps files for backups and for tiered storage, and knows neither",
	},
	{
		pkg:    "millrace/internal/service/tier",
		except: []string{"millrace/internal/service/tier/keeper", "millrace/internal/service/tier/owner"},
		forbid: []string{"millrace/…"},
		allow:  []string{"millrace/internal/format/cold", "millrace/internal/service/objstore", "millrace/internal/base/textfile"},
		why:    "it keeps segments for nodes and for offline tools, and knows neither streams nor shards",
	},
	{
		pkg:    "millrace/internal/base/lobby",
		forbid: []string{"millrace/…"},
		why:    "it only counts connections, for packages that do not know each other",
	},
	{
		pkg:    "millrace/internal/base/wake",
		forbid: []string{"millrace/…"},
		why:    "it only wakes goroutines, for packages that do not know each other",
	},
	{
		pkg:    "millrace/internal/base/tick",
		forbid: []string{"millrace/…"},
		why:    "it only reads the clock",
	},
	{
		pkg:    "millrace/internal/base/account",
		forbid: []string{"millrace/…"},
		why:    "it only counts bytes, for packages that do not know each other",
	},
	{
		pkg:    "millrace/internal/base/throttle",
		forbid: []string{"millrace/…"},
		why:    "it only lets callers wait, for packages that do not know each other",
	},
	{
		pkg:    "millrace/internal/base/latency",
		forbid: []string{"millrace/…"},
		why:    "it only counts durations, for packages that do not know each other",
	},
	{
		pkg:    "millrace/internal/base/version",
		forbid: []string{"millrace/…"},
		why:    "it only reads its file, and the facts that the go command wrote into the binary",
	},
	{
		pkg:    "millrace/internal/tool/legacy",
		forbid: []string{"millrace/node/…", "millrace/router", "millrace/placement", "millrace/migrate", "millrace/admin", "net"},
		why:    "it turns the files of a stopped cluster into keys, and talks to nobody",
	},
	{
		pkg:    "millrace/internal/tool/bench",
		forbid: []string{"millrace/…"},
		allow:  []string{"millrace/resp", "millrace/kv"},
		why:    "it is a client, and puts the same load on any server of the protocol",
	},
	{
		pkg:    "millrace/resp",
		forbid: []string{"millrace/…"},
		why:    "the protocol knows no command",
	},
	{
		pkg:    "millrace/raftlog",
		forbid: []string{"millrace/shard", "millrace/stream/…", "millrace/internal/state/…", "millrace/kv/…", "millrace/router", "millrace/node/…", "millrace/placement"},
		why:    "the log keeps records and does not read them",
	},
	{
		pkg:    "millrace/kv",
		forbid: []string{"millrace/stream/…", "millrace/internal/state/…", "millrace/shard", "millrace/router", "millrace/node/…", "millrace/placement", "millrace/resp"},
		why:    "the key space does not know the meaning of its keys",
	},
	{
		pkg:    "millrace/command",
		forbid: []string{"millrace/stream/…", "millrace/internal/state/…", "millrace/shard", "millrace/router", "millrace/node/…", "millrace/placement", "millrace/kv/…"},
		why:    "a command's description and its words are the same wherever it runs",
	},
	{
		pkg:    "millrace/call",
		forbid: []string{"millrace/…"},
		why:    "the packages that hand calls to each other share this one only, so it depends on none",
	},
	{
		pkg:    "millrace/shard",
		forbid: []string{"millrace/stream/…", "millrace/internal/state/…", "millrace/router", "millrace/node/…", "millrace/placement", "millrace/cmd/…"},
		why:    "a shard is one Raft group and does not know of other shards or of clients",
	},
	{
		pkg:    "millrace/shard/internal/format",
		forbid: []string{"millrace/shard", "os", "time", "github.com/cockroachdb/…"},
		why:    "a format is bytes and values; it knows neither a replica nor its disk",
	},
	{
		pkg:    "millrace/placement",
		forbid: []string{"millrace/shard", "millrace/stream/…", "millrace/internal/state/…", "millrace/router", "millrace/node/…", "github.com/hashicorp/…", "github.com/cockroachdb/…", "net"},
		why:    "the map and its controller are decided from values; the node acts on them",
	},
	{
		pkg:    "millrace/router",
		forbid: []string{"millrace/node/…", "millrace/shard", "millrace/raftlog/…", "github.com/hashicorp/…", "github.com/cockroachdb/…"},
		why:    "the router knows shards only as something that takes calls",
	},
	{
		pkg:    "millrace/node/peer",
		forbid: []string{"millrace/shard", "millrace/router", "millrace/placement", "millrace/stream/…", "millrace/internal/state/…", "github.com/cockroachdb/…"},
		why:    "the transport carries calls and Raft's messages and reads neither",
	},
	{
		pkg:    "millrace/node/offline",
		forbid: []string{"millrace/node", "millrace/node/peer", "millrace/node/gossip", "millrace/router", "net/…"},
		why:    "it works on the files of a stopped node, and talks to nobody",
	},
	{
		pkg:    "millrace/node/internal/machine",
		forbid: []string{"millrace/node/…", "millrace/router", "millrace/placement"},
		why:    "a record has the same effect on a running node and on a stopped one",
	},
	{
		pkg:    "millrace/internal/tool/datadir",
		forbid: []string{"millrace/node/…", "millrace/router", "millrace/shard", "millrace/stream/…", "millrace/internal/state/…", "net/…"},
		why:    "it knows the names in a data directory, and not the content of the databases",
	},
	{
		pkg:    "millrace/node/gossip",
		forbid: []string{"millrace/shard", "millrace/router", "millrace/placement", "millrace/node/peer", "github.com/hashicorp/raft"},
		why:    "gossip is a hint; nothing that decides may hang on it",
	},
	{
		pkg:    "millrace/node/internal/httpserver",
		forbid: []string{"millrace/…", "github.com/…"},
		allow:  []string{"millrace/admin", "millrace/console", "millrace/internal/base/lobby", "millrace/router"},
		why:    "it decides who may see a page, and gets the content from its caller",
	},
	{
		pkg:    "millrace/admin",
		forbid: []string{"millrace/…"},
		allow:  []string{"millrace/resp", "millrace/call", "millrace/internal/base/input", "millrace/internal/lang/cron", "millrace/internal/lang/glob", "millrace/internal/format/hashtag", "millrace/internal/format/database", "millrace/internal/format/overdue", "millrace/internal/format/points"},
		why:    "it is a client, and knows a node only by its replies",
	},
	{
		pkg:    "millrace/console",
		forbid: []string{"millrace/…", "github.com/…"},
		allow:  []string{"millrace/admin", "millrace/internal/base/input", "millrace/internal/format/database", "millrace/internal/format/job", "millrace/internal/format/overdue", "millrace/internal/format/partition", "millrace/internal/format/score", "millrace/internal/lang/glob", "millrace/internal/tool/figures"},
		why:    "the console can do only the things that a client can",
	},
	{
		pkg:    "millrace/millracetest",
		forbid: []string{"millrace/test/…", "millrace/cmd/…", "os/exec"},
		why:    "other modules import it, and it needs no binary",
	},
	{
		pkg:    "millrace/migrate",
		forbid: []string{"millrace/node", "millrace/shard", "millrace/router"},
		why:    "an import can do only the things that a client can",
	},
	{
		pkg:    "millrace/cmd",
		forbid: []string{"millrace/shard", "millrace/router", "millrace/placement", "github.com/hashicorp/…"},
		why:    "the command line sees a node, not its parts",
	},
	{
		pkg:    "millrace/cmd",
		forbid: []string{"millrace/test/…"},
		why:    "the shipped binary contains no test code",
	},
}

// TestImports parses every file of the module itself, with any build tags. It does not
// ask the go command, because go test repeats a cached result unless the test itself opened
// the file that changed.
func TestImports(t *testing.T) {
	const root = "../.."
	used := make([]bool, len(rules))
	err := filepath.WalkDir(root, func(file string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && file != root && (strings.HasPrefix(d.Name(), ".") || d.Name() == "testdata") {
			return fs.SkipDir
		}
		if d.IsDir() || !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go") {
			return nil
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.ImportsOnly)
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(root, file)
		if err != nil {
			return err
		}
		pkg := path.Join("millrace", path.Dir(filepath.ToSlash(rel)))
		for i, r := range rules {
			if pkg != r.pkg && !strings.HasPrefix(pkg, r.pkg+"/") || slices.Contains(r.except, pkg) {
				continue
			}
			used[i] = true
			for _, spec := range parsed.Imports {
				imp, err := strconv.Unquote(spec.Path.Value)
				if err != nil {
					return err
				}
				if imp != pkg && !strings.HasPrefix(imp, r.pkg+"/") && !slices.Contains(r.allow, imp) && forbidden(r.forbid, imp) {
					t.Errorf("%s imports %s: %s", rel, imp, r.why)
				}
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for i, r := range rules {
		if !used[i] {
			t.Errorf("the rule for %s fits no package", r.pkg)
		}
	}
}

func forbidden(patterns []string, imp string) bool {
	for _, p := range patterns {
		if below, ok := strings.CutSuffix(p, "…"); ok {
			if strings.HasPrefix(imp+"/", below) {
				return true
			}
		} else if imp == p {
			return true
		}
	}
	return false
}
