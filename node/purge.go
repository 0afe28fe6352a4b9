package node

import (
	"millrace/node/internal/purge"
)

// purgeEnv returns what package purge needs of this node. It needs the service of tiered storage.
func (n *Node) purgeEnv() purge.Env {
	return purge.Env{Level: n.members.Level, Do: n.shards.Caller.Do, NoSpace: n.space.Lacking, Bucket: n.services.tier}
}
