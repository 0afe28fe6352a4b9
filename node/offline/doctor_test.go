package offline_test

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"millrace/internal/base/level"
	"millrace/node/datadir"
	"millrace/node/offline"
	"millrace/node/placement"
	"millrace/raftlog"
)

// A node that is killed while an upgrade is finalized has the new level only in its log. That is no damage.
func TestDiagnoseNextLevelInLog(t *testing.T) {
	dir := stopped(t)
	db, err := raftlog.Open(filepath.Join(dir, datadir.RaftlogDir), raftlog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	log := db.Store(placement.MetaShard)
	last, err := log.LastIndex()
	var l raft.Log
	if err := errors.Join(err, log.GetLog(last, &l)); err != nil {
		t.Fatal(err)
	}
	next := &raft.Log{Index: last + 1, Term: l.Term, Data: []byte{level.Served.Max + 1, 0, 0}} // a record begins with its level
	if err := errors.Join(log.StoreLog(next), db.Close()); err != nil {
		t.Fatal(err)
	}
	if up, err := offline.Diagnose(dir, nil); !errors.Is(err, level.ErrMisfit) {
		t.Errorf("%+v, %v", up.Checks, err)
	}
}
