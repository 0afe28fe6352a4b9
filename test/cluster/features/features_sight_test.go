package features

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"millrace/admin"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/resp"
	"millrace/stream"
	"millrace/test/cluster"
	"millrace/transfer/backup"
)

// A sight is all that a client can read about a stream without changing it. It has each value of each reply under a path,
// such as "XINFO GROUPS KEY POLICY/workers/ack-timeout". So it takes in a new field of a reply without a change here.
type sight map[string]string

// notState matches the paths of values that tell the time of the question, or where and how a stream is stored.
// The held-by of one partition tells which part of its group's limit it has borrowed at the moment.
var notState = regexp.MustCompile(`/(idle|inactive|lag-ms|next-step-ms|walk|shard|leader|version|radix-tree-\w+|bytes|local-bytes|cold-\w+)$` +
	`|^XPENDING .*/[24]$|PARTITION.*/held-by$`)

// sightOf reads a stream, and each of its partitions.
func sightOf(t *testing.T, n *cluster.Node, key string) sight {
	t.Helper()
	c, s := cluster.AdminConn(t, n), sight{}
	defer c.Close()
	cluster.MustDo(t, c, "HELLO", "3")
	ask := func(name, alias, question string) resp.Value {
		words := strings.Fields(question)
		words[slices.Index(words, "KEY")] = name
		v, err := c.Do(words...)
		if refusal, refused := errors.AsType[admin.Refusal](err); refused {
			v = resp.BulkString(strings.ReplaceAll(string(refusal), name, alias))
		} else if err != nil {
			t.Fatalf("%q: %v", words, err)
		}
		s.add(strings.Replace(question, "KEY", alias, 1), v)
		return v
	}
	describe := func(name, alias string) {
		for _, question := range []string{
			"PEXPIRETIME KEY", "XINFO STREAM KEY", "XINFO STREAM KEY FULL COUNT 0", "XINFO STREAM KEY POLICY", "XINFO GROUPS KEY POLICY",
			"XRANGE KEY - +", "XSCHED LIST KEY",
		} {
			ask(name, alias, question)
		}
		for _, row := range ask(name, alias, "XINFO GROUPS KEY").Elems {
			group := admin.Plain(admin.Field(row, "name"))
			ask(name, alias, "XINFO CONSUMERS KEY "+group)
			ask(name, alias, "XPENDING KEY "+group+" RETRY - + 100")
		}
	}
	describe(key, "KEY")
	for i, row := range admin.Field(ask(key, "KEY", "XPART INFO KEY"), "partitions").Elems {
		describe(admin.Plain(admin.Field(row, "name")), fmt.Sprint("PARTITION", i))
	}
	return s
}

// add notes the values of a reply. The rows of a list stand under their names if they have any, and otherwise under their numbers.
func (s sight) add(path string, v resp.Value) {
	switch {
	case v.Kind == resp.KindMap:
		for pair := range slices.Chunk(v.Elems, 2) {
			s.add(path+"/"+admin.Plain(pair[0]), pair[1])
		}
	case strings.HasSuffix(path, "/own"):
		for _, option := range v.Elems {
			s[path+"/"+admin.Plain(option)] = "YES"
		}
	case len(v.Elems) > 0:
		for i, row := range v.Elems {
			name := ""
			if row.Kind == resp.KindMap {
				name = admin.Plain(admin.Field(row, "name"))
			}
			s.add(path+"/"+cmp.Or(name, fmt.Sprint(i)), row)
		}
	case string(v.Str) == cluster.BigValue:
		s[path] = "BIG"
	case !notState.MatchString(path):
		s[path] = admin.Plain(v)
	}
}

// differences describes the values that s and the sight of a copy do not share, unless their paths match one of the expressions.
func (s sight) differences(copied sight, excused ...string) (found []string) {
	paths := maps.Clone(s)
	maps.Copy(paths, copied)
	for _, path := range slices.Sorted(maps.Keys(paths)) {
		was, had := s[path]
		is, has := copied[path]
		if was == is && had == has {
			continue
		}
		if !slices.ContainsFunc(excused, func(e string) bool { return regexp.MustCompile(e).MatchString(path) }) {
			found = append(found, fmt.Sprintf("%s is %q, and was %q", path, is, was))
		}
	}
	return found
}

// TestFeaturesAreComplete fails if streams can have a field of XINFO or a kind of record that no feature sets.
// TestFeaturesAgainstMoves would not notice a copy that forgets it.
func TestFeaturesAreComplete(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	source := move{}.startSource(t)
	isSet := map[string]bool{} // by the name of a field
	for _, f := range features {
		for path, value := range sightOf(t, source.Nodes[0], f.key()) {
			if words := strings.Split(strings.TrimRight(path, "/0123456789"), "/"); strings.HasPrefix(path, "XINFO") && len(words) > 1 {
				field := words[len(words)-1]
				isSet[field] = isSet[field] || !slices.Contains([]string{"", "0", "0-0", "-1", "NO"}, value)
			}
		}
	}
	for _, field := range slices.Sorted(maps.Keys(isSet)) {
		if !isSet[field] {
			t.Errorf("no feature sets the field %s", field)
		}
	}
	cluster.MustDo(t, cluster.AdminConn(t, source.Nodes[0]), "DEL", "{sets}numbers", "{sets}words", "{lists}waiting", "{lists}active")
	stored := storedKinds(t, source)
	for _, kind := range []byte(stream.Type.Kinds) {
		if !stored[kind] {
			t.Errorf("no feature stores a record of the kind %q", kind)
		}
	}
}

// storedKinds returns the kinds of the records of all values in a cluster.
func storedKinds(t *testing.T, c *cluster.Cluster) map[byte]bool {
	dir, kinds := filepath.Join(t.TempDir(), "repo"), map[byte]bool{}
	cluster.MustExec(t, 0, "backup", "init", dir)
	cluster.MustExec(t, 0, "backup", "create", dir, cluster.AddrFlag(c))
	store, _ := backup.OpenStore(dir) // cannot fail for a path
	r, err := backup.Open(t.Context(), store)
	if err != nil {
		t.Fatal(err)
	}
	p, err := r.Find(t.Context(), "latest")
	if err != nil {
		t.Fatal(err)
	}
	err = r.Visit(t.Context(), p, func(view kv.Reader, first, last uint16) error {
		lo, hi := kv.SlotBounds(first, last)
		return (&keyspace.Tx{KV: view}).Scan(lo, hi, func(key, _ []byte) (bool, error) {
			if len(key) > keyspace.ValuePrefixLen && int(key[2])<<8|int(key[3]) == keyspace.ValueLen {
				kinds[key[keyspace.ValuePrefixLen]] = true
			}
			return true, nil
		})
	})
	if err != nil {
		t.Fatal(err)
	}
	return kinds
}
