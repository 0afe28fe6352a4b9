package legacy

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"millrace/node/datadir"
	"millrace/raftlog"
	"millrace/raftlog/disk"
	"millrace/stream/rdb"
)

// The tests here make logs by hand, for cases that a real cluster does not leave on request. Package
// test/releases has directories of the real release, with states.

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// voters returns a configuration record.
func voters(term uint64, ids ...string) raft.Log {
	var c raft.Configuration
	for _, id := range ids {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	return raft.Log{Term: term, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(c)}
}

// record returns a record of level 1 with one call for each command.
func record(term uint64, nowMS int64, commands ...string) raft.Log {
	b := append([]byte{1}, make([]byte, 16)...)
	b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, term), uint64(nowMS))
	b = binary.BigEndian.AppendUint32(b, uint32(len(commands)))
	for _, command := range commands {
		argv := strings.Fields(command)
		b = binary.AppendUvarint(append(b, 0, 1), uint64(len(argv)))
		for _, word := range argv {
			b = append(binary.AppendUvarint(b, uint64(len(word))), word...)
		}
	}
	return raft.Log{Term: term, Type: raft.LogCommand, Data: b}
}

// makeDir returns the directory of a node in a cluster of one shard. It has a log, an optional marker, and an empty state.
func makeDir(t *testing.T, node string, marker *raftlog.Marker, records ...raft.Log) string {
	t.Helper()
	dir := t.TempDir()
	sum := crc32.Checksum([]byte("1 "+node+" cluster"), crc32.MakeTable(crc32.Castagnoli))
	b, err := json.Marshal(datadir.LevelOneIdentity{Format: 1, NodeID: node, ClusterID: "cluster", Sum: fmt.Sprintf("%08x", sum)})
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, "node.json"), b, 0o600))
	state, err := disk.Open(filepath.Join(dir, "state"), disk.Options{})
	must(t, err)
	must(t, state.Close())
	log, err := raftlog.Open(filepath.Join(dir, "raftlog"), raftlog.Options{})
	must(t, err)
	for id, records := range [][]raft.Log{{record(1, 0, "FOUND cluster 1 3 3")}, records} {
		for i, l := range records {
			l.Index = uint64(i + 1)
			must(t, log.Store(uint32(id)).StoreLog(&l))
		}
	}
	if marker != nil {
		must(t, log.Store(1).PutMarker(*marker))
	}
	must(t, log.Close())
	return dir
}

// describe returns the keys in some directories on one line, or the error.
func describe(t *testing.T, dirs ...string) string {
	t.Helper()
	temp := t.TempDir()
	defer func() {
		if left, _ := os.ReadDir(temp); len(left) > 0 {
			t.Errorf("%s is left", left[0].Name())
		}
	}()
	c, err := Open(t.Context(), dirs, temp)
	if err != nil {
		return err.Error()
	}
	var keys []string
	must(t, c.Keys(t.Context(), func(k *rdb.Key) error {
		text := fmt.Sprintf("%s=%s", k.Name, k.String)
		if s := k.Stream; s != nil {
			text += fmt.Sprintf("%d up to %v", s.Length, s.Last)
			for _, g := range s.Groups {
				text += fmt.Sprintf(", %s at %v with %d pending", g.Name, g.Delivered, len(g.Pending))
			}
		}
		if k.ExpireAtMS != 0 {
			text += fmt.Sprint(" until ", k.ExpireAtMS)
		}
		keys = append(keys, text)
		return nil
	}))
	must(t, c.Close())
	slices.Sort(keys)
	return "keys: " + strings.Join(keys, "; ") + "."
}
