package node

import (
	"millrace/admin"
	"millrace/raftlog/disk"
)

// These names keep programs for the first release compiling.
type (
	// Status is the result of [Node.Status].
	Status = admin.Status
	// NodeStatus is one node in a [Status].
	NodeStatus = admin.NodeStatus //nolint:revive // a released name
	// ShardStatus is one shard in a [Status].
	ShardStatus = admin.ShardStatus
	// ReplicaStatus is one replica in a [ShardStatus].
	ReplicaStatus = admin.ReplicaStatus
	// KeptReplica is another name of [SeenReplica].
	KeptReplica = SeenReplica
	// SurveyedMember is another name of [SurveyedNode].
	SurveyedMember = SurveyedNode
	// SurveyedShard is another name of [SurveyedReplica].
	SurveyedShard = SurveyedReplica
)

// ErrNewerFormat is wrapped by the refusal of a data directory that a newer version has written.
var ErrNewerFormat = disk.ErrNewerFormat
