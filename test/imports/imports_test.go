// Package imports checks the dependencies between packages, so that they keep pointing in
// one direction.

package imports

import (
	"go/parser"
	"go/token"
	"io/fs"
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
	allow  []string // of the same form; they are allowed although they match forbid
	why    string
}

var rules = slices.Concat(floorRules(), layerRules(), stateRules(), streamRules(), verbRules(), packageRules)

// floors says which top folders the packages of each top folder may import, beside internal and resp.
// The table in docs/guide.md has the same rows.
var floors = map[string][]string{
	"cmd":          {"transfer", "node", "admin", "stream", "raftlog"},
	"transfer":     {"node", "router", "shard", "state", "stream", "raftlog", "admin"},
	"millracetest": {"node", "admin"},
	"node":         {"router", "shard", "state", "stream", "raftlog", "admin"},
	"router":       {"state", "stream"},
	"shard":        {"raftlog"},
	"state":        {"stream"},
	"stream":       nil,
	"raftlog":      nil,
	"admin":        nil,
}

func floorRules() (list []rule) {
	for folder, below := range floors {
		r := rule{pkg: "millrace/" + folder, forbid: []string{"millrace/…"}, allow: []string{"millrace/internal/…", "millrace/resp"}, why: "imports between top folders lead only down"}
		for _, name := range below {
			r.allow = append(r.allow, "millrace/"+name+"/…")
		}
		list = append(list, r)
	}
	return append(list, rule{
		pkg: "millrace/internal", forbid: []string{"millrace/…"}, allow: []string{"millrace/resp", "millrace/stream/rdb", "millrace/stream/streamid"},
		why: "it is the ground, and knows only two formats of streams",
	})
}

// layers are the folders of internal/ that import only those before them; see internal/doc.go.
var layers = []string{"base", "lang", "kv", "protocol/call", "protocol/command", "format", "protocol/acl", "keyspace", "txn"}

func layerRules() (list []rule) {
	for i, layer := range layers {
		r := rule{pkg: "millrace/internal/" + layer, forbid: []string{"millrace/internal/…"}, why: "the layers of internal/ import only downwards"}
		for _, below := range layers[:i] {
			r.allow = append(r.allow, "millrace/internal/"+below+"/…")
		}
		list = append(list, r)
	}
	return list
}

// stateRules keeps the state machine pure, and its data types apart.
func stateRules() (list []rule) {
	for _, pkg := range []string{"state", "stream", "internal/keyspace", "internal/txn"} {
		list = append(list, rule{
			pkg:    "millrace/" + pkg,
			except: []string{"millrace/state/statetest", "millrace/stream/rdb"},
			forbid: []string{"time", "math/rand/…", "crypto/rand", "net/…", "os/…", "context", "sync", "github.com/…"},
			allow:  []string{"github.com/zeebo/xxh3", "github.com/google/btree"}, // a hash and an ordered set, which are the same on every replica
			why:    "a command that can see a clock, chance or another goroutine can diverge between replicas",
		})
	}
	for pkg, allowed := range map[string][]string{
		"generic":             nil,
		"internal/collection": nil,
		"internal/list":       nil,
		"internal/str":        nil,
		"pop":                 {"millrace/state/internal/list", "millrace/state/internal/collection"},
		"script":              {"millrace/state/generic"},
	} {
		list = append(list, rule{
			pkg: "millrace/state/" + pkg, forbid: []string{"millrace/state/…", "millrace/stream/…"}, allow: append(allowed, "millrace/stream/rdb"),
			why: "a data type knows no other",
		})
	}
	return list
}

// stack lists the packages of stream, the lowest first; see stream/doc.go.
var stack = []string{
	"streamid", "rdb", "protocol", "internal/quota", "internal/store", "internal/retention", "internal/entries", "internal/groups",
	"internal/dump", "internal/tier", "internal/partitions", "internal/inspect", "internal/feed",
}

func streamRules() (list []rule) {
	for i, pkg := range stack {
		r := rule{pkg: "millrace/stream/" + pkg, forbid: []string{"millrace/stream/…"}, why: "the packages of stream import only downwards"}
		for _, below := range stack[:i] {
			r.allow = append(r.allow, "millrace/stream/"+below)
		}
		list = append(list, r)
	}
	return append(list, rule{
		pkg: "millrace/router", forbid: []string{"millrace/stream/…"}, allow: []string{"millrace/stream/protocol", "millrace/stream/streamid"},
		why: "the router parses commands and merges replies, and never sees a stored stream",
	})
}

var packageRules = []rule{
	{
		pkg:    "millrace/stream/rdb",
		forbid: []string{"millrace/…", "time", "math/rand/v2", "os", "net"},
		allow:  []string{"millrace/stream/streamid", "millrace/internal/base/pinned"},
		why:    "a format is bytes and values; it knows neither commands nor state",
	},
	{
		pkg:    "millrace/internal/format/intent",
		forbid: []string{"millrace/…", "time", "os", "math/rand/v2"},
		allow:  []string{"millrace/internal/base/wire", "millrace/internal/kv", "millrace/resp"},
		why:    "the state machine stores these forms, so they must be the same on every replica",
	},
	{
		pkg:    "millrace/router/internal/pubsub",
		forbid: []string{"millrace/stream/…", "millrace/state/…", "net"},
		why:    "it knows a shard only by its pages, and a connection only as a Sink",
	},
	{
		pkg:    "millrace/router/courier",
		forbid: []string{"net"},
		why:    "routers and leaders drive intents alike, through a fanout.Cluster",
	},
	{
		pkg:    "millrace/node/internal/tiering/keeper",
		forbid: []string{"millrace/router", "millrace/shard", "millrace/stream/…", "millrace/state/…", "millrace/node/placement"},
		allow:  []string{"millrace/stream/streamid"},
		why:    "it knows a shard only by the commands of package cold",
	},
	{
		pkg:    "millrace/node/internal/purge",
		forbid: []string{"millrace/…"},
		allow:  []string{"millrace/internal/base/…", "millrace/internal/format/remains", "millrace/internal/protocol/call", "millrace/resp"},
		why:    "it knows a shard only by the commands of package remains",
	},
	{
		pkg:    "millrace/internal/lang/filter",
		forbid: []string{"millrace/…", "time", "os", "math/rand/v2"},
		allow:  []string{"millrace/internal/base/pinned"},
		why:    "every replica must come to the same verdict",
	},
	{
		pkg:    "millrace/internal/lang/lua",
		forbid: []string{"millrace/…", "time", "os", "math/rand", "math/rand/v2", "crypto/rand", "github.com/yuin/gopher-lua"},
		allow:  []string{"millrace/resp", "millrace/internal/lang/lua/portable", "millrace/internal/base/pinned"},
		why:    "a script must have the same result and cost on every replica",
	},
	{
		pkg:    "millrace/internal/base/input",
		forbid: []string{"os", "net"},
		why:    "a value means the same on every machine",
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
		allow:  []string{"millrace/internal/kv"},
		why:    "it only compares names, for the router and for clients",
	},
	{
		pkg:    "millrace/internal/format/database",
		forbid: []string{"millrace/…"},
		allow:  []string{"millrace/internal/protocol/command", "millrace/internal/kv"},
		why:    "it only maps names, for the router, the state machine and clients",
	},
	{
		pkg:    "millrace/node/internal/membership",
		forbid: []string{"millrace/…", "github.com/…", "os", "net"},
		allow:  []string{"millrace/shard/witness", "millrace/shard/epoch", "millrace/internal/format/logpos", "millrace/internal/base/wire"},
		why:    "it decides on stated facts, and collects none",
	},
	{
		pkg:    "millrace/shard/witness",
		forbid: []string{"millrace/…", "github.com/…", "os", "net"},
		allow:  []string{"millrace/shard/epoch", "millrace/internal/format/logpos", "millrace/internal/base/wire"},
		why:    "replicas, connections and the node share it, so it knows none of them",
	},
	{
		pkg:    "millrace/internal/lang/cron",
		forbid: []string{"millrace/…"},
		why:    "it only computes times",
	},
	{
		pkg:    "millrace/router/dispatch",
		forbid: []string{"millrace/…", "net"},
		allow: []string{"millrace/internal/protocol/call", "millrace/internal/base/mutant", "millrace/internal/base/sizes", "millrace/internal/base/tick", "millrace/internal/base/timing",
			"millrace/internal/base/replybuf", "millrace/internal/base/wake"},
		why: "it takes calls to leaders for the router and for the node, and knows neither commands nor connections",
	},
	{
		pkg:    "millrace/internal/objstore",
		forbid: []string{"millrace/…"},
		allow:  []string{"millrace/internal/base/durable", "millrace/internal/base/tick"},
		why:    "it keeps files for backups and for tiered storage, and knows neither",
	},
	{
		pkg:    "millrace/node/tier",
		forbid: []string{"millrace/…"},
		allow:  []string{"millrace/internal/format/cold", "millrace/internal/objstore", "millrace/internal/base/textfile", "millrace/internal/base/replybuf"},
		why:    "it keeps segments for nodes and for offline tools, and knows neither streams nor shards",
	},
	{
		pkg:    "millrace/transfer/legacy",
		forbid: []string{"millrace/node/…", "millrace/router", "millrace/node/placement", "millrace/transfer/migrate", "millrace/admin", "net"},
		allow:  []string{"millrace/node/datadir"},
		why:    "it turns the files of a stopped cluster into keys, and talks to nobody",
	},
	{
		pkg:    "millrace/internal/bench",
		forbid: []string{"millrace/…"},
		allow:  []string{"millrace/resp", "millrace/internal/kv"},
		why:    "it is a client, and puts the same load on any server of the protocol",
	},
	{
		pkg:    "millrace/resp",
		forbid: []string{"millrace/…"},
		why:    "the protocol knows no command",
	},
	{
		pkg:    "millrace/raftlog",
		forbid: []string{"millrace/internal/kv/…"},
		why:    "the log keeps records and does not read them",
	},
	{
		pkg:    "millrace/internal/kv",
		forbid: []string{"millrace/resp"},
		why:    "the key space does not know the meaning of its keys",
	},
	{
		pkg:    "millrace/internal/protocol/call",
		forbid: []string{"millrace/…"},
		why:    "the packages that hand calls to each other share this one only, so it depends on none",
	},
	{
		pkg:    "millrace/shard/internal/format",
		forbid: []string{"millrace/shard", "os", "time", "github.com/cockroachdb/…"},
		why:    "a format is bytes and values; it knows neither a replica nor its disk",
	},
	{
		pkg:    "millrace/node/placement",
		forbid: []string{"millrace/shard", "millrace/stream/…", "millrace/state/…", "millrace/router", "millrace/node/…", "github.com/hashicorp/…", "github.com/cockroachdb/…", "net"},
		allow:  []string{"millrace/node/internal/locality"},
		why:    "the map and its controller are decided from values; the node acts on them",
	},
	{
		pkg:    "millrace/router",
		except: []string{"millrace/router/fanout/fanouttest"},
		forbid: []string{"github.com/hashicorp/…", "github.com/cockroachdb/…"},
		why:    "the router knows shards only as something that takes calls",
	},
	{
		pkg:    "millrace/node/internal/peer",
		forbid: []string{"millrace/shard", "millrace/router", "millrace/node/placement", "millrace/stream/…", "millrace/state/…", "github.com/cockroachdb/…"},
		why:    "the transport carries calls and Raft's messages and reads neither",
	},
	{
		pkg:    "millrace/node/offline",
		forbid: []string{"millrace/node", "millrace/node/internal/peer", "millrace/node/internal/gossip", "millrace/router", "net/…"},
		why:    "it works on the files of a stopped node, and talks to nobody",
	},
	{
		pkg:    "millrace/node/machine",
		forbid: []string{"millrace/node/…", "millrace/router"},
		allow:  []string{"millrace/node/placement"},
		why:    "a record has the same effect on a running node and on a stopped one",
	},
	{
		pkg:    "millrace/node/datadir",
		forbid: []string{"millrace/node/…", "millrace/router", "millrace/shard", "millrace/stream/…", "millrace/state/…", "net/…"},
		allow:  []string{"millrace/node/placement"},
		why:    "it knows the names in a data directory, and not the content of the databases",
	},
	{
		pkg:    "millrace/node/internal/gossip",
		forbid: []string{"millrace/shard", "millrace/router", "millrace/node/placement", "millrace/node/internal/peer", "github.com/hashicorp/raft"},
		why:    "gossip is a hint; nothing that decides may hang on it",
	},
	{
		pkg:    "millrace/node/internal/httpserver",
		forbid: []string{"millrace/…", "github.com/…"},
		allow:  []string{"millrace/admin", "millrace/node/internal/console", "millrace/internal/base/lobby", "millrace/router"},
		why:    "it decides who may see a page, and gets the content from its caller",
	},
	{
		pkg:    "millrace/admin",
		forbid: []string{"millrace/…"},
		allow:  []string{"millrace/resp", "millrace/internal/protocol/call", "millrace/internal/base/input", "millrace/internal/lang/cron", "millrace/internal/lang/glob", "millrace/internal/format/hashtag", "millrace/internal/format/database", "millrace/internal/format/overdue", "millrace/internal/format/points", "millrace/internal/format/groupstate"},
		why:    "it is a client, and knows a node only by its replies",
	},
	{
		pkg:    "millrace/node/internal/console",
		forbid: []string{"millrace/…", "github.com/…"},
		allow:  []string{"millrace/admin", "millrace/internal/base/input", "millrace/internal/format/database", "millrace/internal/format/job", "millrace/internal/format/overdue", "millrace/internal/format/partition", "millrace/internal/format/score", "millrace/internal/lang/glob", "millrace/admin/figures"},
		why:    "the console can do only the things that a client can",
	},
	{
		pkg:    "millrace/millracetest",
		forbid: []string{"os/exec"},
		why:    "other modules import it, and it needs no binary",
	},
	{
		pkg:    "millrace/transfer/migrate",
		forbid: []string{"millrace/node", "millrace/shard", "millrace/router"},
		why:    "an import can do only the things that a client can",
	},
	{
		pkg:    "millrace/cmd",
		forbid: []string{"millrace/node/placement", "github.com/hashicorp/…"},
		why:    "the command line sees a node, not its parts",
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
				isInside := imp == r.pkg || strings.HasPrefix(imp, r.pkg+"/")
				if !isInside && !matches(r.allow, imp) && matches(r.forbid, imp) {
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

func matches(patterns []string, imp string) bool {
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

// verbRules keeps the packages with the verbs of the command line apart.
func verbRules() (list []rule) {
	const below = "millrace/cmd/millrace/internal/"
	var verbs []string
	for _, name := range []string{"server", "observe", "data", "cluster", "transfer", "repair"} {
		verbs = append(verbs, below+name)
	}
	for _, pkg := range verbs {
		list = append(list, rule{pkg: pkg, forbid: verbs, why: "what the verbs of two subjects share belongs in cli or settings"})
	}
	return list
}
