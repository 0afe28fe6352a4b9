package node

import (
	"fmt"
	"slices"
	"strings"
)

// Problem is something that an operator should know about the cluster.
type Problem struct {
	Code     string   `json:"code"` // the kind of problem, for programs: it does not change
	Severity Severity `json:"severity"`
	Text     string   `json:"text"`
	Remedy   string   `json:"remedy"`
}

// String returns what is wrong and what helps, on one line.
func (p Problem) String() string { return p.Text + "; " + p.Remedy }

// Severity tells how urgent a problem is.
type Severity string

const (
	// Critical problems make commands fail.
	Critical Severity = "critical"
	// Warning problems harm nobody yet, but one more failure may.
	Warning Severity = "warning"
	// Notice problems leave the cluster healthy. They must not hold up a restart that waits for that.
	Notice Severity = "notice"
)

// rank returns 0 for the most urgent severity.
func (s Severity) rank() int { return slices.Index([]Severity{Critical, Warning, Notice}, s) }

// kind is a kind of problem: all of a Problem but its text.
type kind struct {
	code     string
	severity Severity
	remedy   string
}

// The kinds of problems, the most urgent first.
var (
	notReady          = kind{"not-ready", Critical, "wait, and read the node's log if it stays so"}
	shardHalted       = kind{"shard-halted", Critical, "docs/recovery.md says what to do"}
	noLeader          = kind{"no-leader", Critical, "start the nodes that are down; a majority of each shard's replicas is enough, and everything goes on by itself. Only if their disks are lost: docs/recovery.md"}
	diskFull          = kind{"disk-full", Critical, "make room, or delete streams"}
	certificateEnded  = kind{"certificate-expired", Critical, "replace the files; the node reads them again by itself"}
	replicaDiffers    = kind{"replica-differs", Warning, "it is a bug or a broken disk: docs/operations.md says what to do"}
	replicaSilent     = kind{"replica-silent", Warning, "start its node, or take the node out with millrace node decommission"}
	replicaBehind     = kind{"replica-behind", Warning, "wait until it has caught up, and stop no other node before"}
	replicaMissing    = kind{"replica-missing", Warning, "wait until it has its copy, and stop no other node before"}
	nodeUnreachable   = kind{"node-unreachable", Warning, "start it, or take it out with millrace node decommission"}
	fewReplicas       = kind{"few-replicas", Notice, "add nodes: replicas move to them by themselves"}
	replicaCopied     = kind{"replica-copying", Notice, "millrace cluster set snapshot-rate makes that faster or slower"}
	movesPaused       = kind{"moves-paused", Notice, "millrace cluster set moves on ends that"}
	shardWaits        = kind{"shard-split-waits", Notice, "it is split when all its replicas have caught up; millrace shard unsplit takes that back"}
	shardLarge        = kind{"shard-large", Notice, "trim the largest streams, or use several"}
	shardCrowded      = kind{"shard-crowded", Notice, "a replica moves by itself, unless the shard is pinned, moves are paused, or the other place has no room"}
	upgradeOpen       = kind{"upgrade-open", Notice, "run millrace cluster upgrade finalize once you do not want to go back"}
	slotHot           = kind{"slot-hot", Notice, "use several streams"}
	nodeIsDead        = kind{"node-dead", Notice, "start it, or remove it with millrace node forget"}
	nodeDrained       = kind{"node-drained", Notice, "millrace node undrain ends that"}
	nodeLeaves        = kind{"node-leaving", Notice, "stop it when it can be stopped; millrace node undrain keeps it"}
	certificateEnding = kind{"certificate-expires", Notice, "replace the files; the node reads them again by itself"}
	otherSecrets      = kind{"other-secrets", Notice, "give all nodes the same file with cluster secrets"}
)

// problemList collects problems.
type problemList []Problem

func (l *problemList) add(k kind, format string, args ...any) {
	*l = append(*l, Problem{k.code, k.severity, fmt.Sprintf(format, args...), k.remedy})
}

// healthy reports whether l has notices only.
func (l problemList) healthy() bool {
	for _, p := range l {
		if p.Severity != Notice {
			return false
		}
	}
	return true
}

// Why returns the problems on one line.
func (s *Status) Why() string {
	texts := make([]string, len(s.Problems))
	for i, p := range s.Problems {
		texts[i] = p.Text
	}
	return strings.Join(texts, "; ")
}
