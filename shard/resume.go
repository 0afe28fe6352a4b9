package shard

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"millrace/raftlog"
)

// ResumeAtState lets the only voter of a shard go on from its state, after its log has lost records that the state has
// applied, or all records. It writes a marker for the state, so that the next Open drops the log. The replica must not
// run. Of cfg it uses ID, NodeID, FirstSlot, Log and State.
func ResumeAtState(cfg Config) error {
	cfg.Founders = []string{cfg.NodeID}
	return cfg.markState(cfg.founders())
}

// resume is ResumeAtState between two Raft instances, for a replica with other voters. A leader may have filled its log meanwhile.
func (sh *shared) resume() error {
	if _, short := sh.epochs.end(); !short {
		return nil
	}
	conf, err := lastConfiguration(sh.cfg.Log)
	if err != nil {
		return err
	}
	return sh.cfg.markState(conf)
}

// markState writes a marker for the state, which must be on disk, and for a configuration.
func (cfg *Config) markState(conf raft.Configuration) error {
	at, err := readApplied(cfg.State, cfg.FirstSlot)
	if err != nil {
		return fmt.Errorf("shard %d: read the applied index: %w", cfg.ID, err)
	}
	index, term := max(at.Index, 1), max(at.Term, 1)
	current, err := cfg.Log.GetUint64(termKey)
	if err != nil && !errors.Is(err, raftlog.ErrNotFound) {
		return err
	}
	if err := cfg.Log.SetUint64(termKey, max(current, term)); err != nil {
		return err
	}
	return cfg.Log.PutMarker(raftlog.Marker{
		Index: index, Term: term, Applied: at.Index, ConfigurationIndex: index, Configuration: conf, Version: int(raft.SnapshotVersionMax),
	})
}
