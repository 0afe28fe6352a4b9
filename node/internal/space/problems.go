package space

import (
	"strings"

	"millrace/admin"
	"millrace/internal/protocol/acl"
	"millrace/node/placement"
	"millrace/router/room"
)

// HeldProblems adds the problem of the shards whose leaders refuse to hand out jobs, because the disks have no room to keep them.
func (s *Disk) HeldProblems(shards []admin.ShardStatus, to *admin.Problems) {
	held, worst := 0, room.Enough
	for i := range shards {
		st := &shards[i]
		if st.ID == placement.MetaShard || st.Leader == "" {
			continue
		}
		stage := s.FullShard(st.ID)
		if ofLeader := s.diskStage(st.Leader); ofLeader != diskAway {
			stage = max(stage, ofLeader)
		}
		if stage >= room.Scarce {
			held, worst = held+1, max(worst, stage)
		}
	}
	if held == 0 {
		return
	}
	kind := admin.WorkersHeld
	own := room.Disk{FreeBytes: s.FreeBytes(), ReserveBytes: reserveOf(s.total.Load())}
	if worst == room.Exhausted || !own.CanResume() {
		kind = kind.WithRemedy("too little room is left for them to resume by themselves: stop the producers; unless that frees enough, enlarge the disks, or remove other files or cached data; the queues can stay")
	}
	to.Add(kind, admin.OfCluster, "workers are held in %d of the shards, because the disks lack the room to keep more jobs", held)
}

// HeldUserProblems adds the problem of the users whose limit:disk holds their workers while the fullest disk has this percentage taken.
// It is no more than a notice, because an operator has set that limit.
func HeldUserProblems(users []placement.User, usedPercent int64, to *admin.Problems) {
	rules := map[string]acl.Rules{}
	for _, u := range users {
		if strings.Contains(u.Rules, "limit:disk=") {
			rules[u.Name] = acl.Rules{Text: u.Rules}
		}
	}
	limited, _ := acl.Parse(nil, rules, acl.New(acl.Default)) // the router logs damaged rules
	var held []string
	for _, name := range limited.Names() {
		if quota := limited.Get(name).Quota; quota != nil && quota.Scarce(usedPercent) {
			held = append(held, name)
		}
	}
	if len(held) > 0 {
		to.Add(admin.UserHeld, admin.OfCluster, "a disk is %d %% full, so limit:disk holds the workers of %d of the users, such as %q", usedPercent, len(held), held[0])
	}
}
