package node

import (
	"io"
	"log/slog"

	"github.com/cockroachdb/pebble/v2"

	"millrace/admin"
	"millrace/node/datadir"
	"millrace/node/offline"
	"millrace/node/placement"
	"millrace/raftlog/disk"
)

// These names keep programs for earlier releases compiling.
type (
	// Status is the result of [Node.Status].
	Status = admin.Status
	// NodeStatus is one node in a [Status].
	NodeStatus = admin.NodeStatus //nolint:revive // a released name
	// ShardStatus is one shard in a [Status].
	ShardStatus = admin.ShardStatus
	// ReplicaStatus is one replica in a [ShardStatus].
	ReplicaStatus = admin.ReplicaStatus
	// Checkup is [offline.Checkup].
	Checkup = offline.Checkup
	// CheckResult is [offline.CheckResult].
	CheckResult = offline.CheckResult
	// ReplicaCheck is [offline.ReplicaCheck].
	ReplicaCheck = offline.ReplicaCheck
	// DumpOptions is [offline.DumpOptions].
	DumpOptions = offline.DumpOptions
	// SkipOptions is [offline.SkipOptions].
	SkipOptions = offline.SkipOptions
	// Survey is [offline.Survey].
	Survey = offline.Survey
	// SurveyedReplica is [offline.SurveyedReplica].
	SurveyedReplica = offline.SurveyedReplica
	// SurveyedNode is [offline.SurveyedNode].
	SurveyedNode = offline.SurveyedNode
	// RecoveryPlan is [offline.RecoveryPlan].
	RecoveryPlan = offline.RecoveryPlan
	// SeenReplica is [offline.SeenReplica].
	SeenReplica = offline.SeenReplica
	// LostShard is [offline.LostShard].
	LostShard = offline.LostShard
	// KeptReplica is another name of [SeenReplica].
	KeptReplica = SeenReplica
	// SurveyedMember is another name of [SurveyedNode].
	SurveyedMember = SurveyedNode
	// SurveyedShard is another name of [SurveyedReplica].
	SurveyedShard = SurveyedReplica
)

// Reasons to refuse a data directory.
var (
	ErrNewerFormat  = disk.ErrNewerFormat     // a newer version has written it
	ErrOtherCluster = datadir.ErrOtherCluster // it belongs to another cluster than the one to join
	ErrForeign      = datadir.ErrForeign      // it holds files that are not a node's
	ErrIdentity     = datadir.ErrIdentity     // its identity is lost or damaged
	ErrInUse        = datadir.ErrInUse        // another process uses it
	ErrRecovering   = datadir.ErrRecovering   // a recovery was begun in it and not finished
)

// Errors of [offline.PlanRecovery] and [offline.ApplyRecovery].
var (
	ErrNoNeed = offline.ErrNoNeed
	ErrPlan   = offline.ErrPlan
)

// Dump calls [offline.Dump].
func Dump(dir string, w io.Writer, o DumpOptions) error { return offline.Dump(dir, w, o) }

// Diagnose calls [offline.Diagnose].
func Diagnose(dir string, progress func(check string, keys int)) (Checkup, error) {
	return offline.Diagnose(dir, progress)
}

// MakeSurvey calls [offline.MakeSurvey].
func MakeSurvey(dir string) (Survey, error) { return offline.MakeSurvey(dir) }

// PlanRecovery calls [offline.PlanRecovery].
func PlanRecovery(surveys []Survey, acceptLoss bool) (RecoveryPlan, error) {
	return offline.PlanRecovery(surveys, acceptLoss)
}

// ApplyRecovery calls [offline.ApplyRecovery].
func ApplyRecovery(dir string, plan RecoveryPlan, logger *slog.Logger) error {
	return offline.ApplyRecovery(dir, plan, logger)
}

// SkipRecord calls [offline.SkipRecord].
func SkipRecord(dir string, o SkipOptions, w io.Writer, logger *slog.Logger) error {
	return offline.SkipRecord(dir, o, nil, w, logger)
}

// Restore calls [offline.Restore].
func Restore(dir string, old *placement.Map, logger *slog.Logger, fill func(*pebble.DB) error) error {
	return offline.Restore(dir, old, logger, fill)
}
