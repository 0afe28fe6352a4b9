package machine

import (
	"millrace/internal/base/replybuf"
	"millrace/internal/kv"
	"millrace/node/placement"
	"millrace/resp"
	"millrace/shard"
)

// Meta returns the machine of the meta group over m.
func Meta(m *placement.Machine) shard.Machine { return metaMachine{Machine: m} }

// metaMachine only applies and reads the commands of the cluster map.
type metaMachine struct {
	*placement.Machine
	shard.Defaults
}

// ReadWithin implements shard.Querier. It counts no memory, because no reply is larger than the map.
func (m metaMachine) ReadWithin(v kv.Reader, nowMS int64, cmds [][][]byte, _ int, _ *replybuf.Builder) (replies []resp.Value, refusal *resp.Value, taken int, err error) {
	replies, refusal, err = m.Read(v, nowMS, cmds)
	return replies, refusal, 0, err
}
