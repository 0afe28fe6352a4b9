package streams

import (
	"encoding/json"

	"millrace/internal/kv"
)

// PauseMirrors pauses the mirrors of a shard that follow their source, and returns the names of all that are paused then.
// It is for a state that no node uses.
func PauseMirrors(b kv.Batch, firstSlot uint16) (paused []string, err error) {
	all, err := loadMirrors(b, firstSlot)
	if err != nil {
		return nil, err
	}
	for i := range all {
		if all[i].holds() {
			all[i].State = MirrorPaused
			paused = append(paused, all[i].Name)
		}
	}
	if len(paused) == 0 {
		return nil, nil
	}
	stored, err := json.Marshal(all)
	if err != nil {
		return nil, err
	}
	return paused, b.Set(kv.SystemKey(firstSlot, kv.SystemMirrors), stored)
}
