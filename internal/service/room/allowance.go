package room

const (
	// A share is 1/shares of the room that is left above the stage Exhausted. So it shrinks with each connection that
	// floods the disk, and some room always remains for the others.
	shares = 8
	// Each take pays for creditFactor times its bytes and creditBytes more: a job is wrapped when it is kept, and gains an
	// error with its stack when it fails.
	creditFactor = 2
	creditBytes  = 4 << 10
)

// allowances decides which connections have written too much to be handing jobs over. Each one has an account for each stage and
// each data type. For example, a job of Sidekiq pushes further jobs until it is refused. It then fails, and the same connection
// can still store its retry in a sorted set.
//
// Some producers connect anew for each job. So at the stage Scarce, the first writes of all connections also share an account for
// each type. The zero value is ready.
type allowances struct {
	accounts  map[accountKey]account
	newcomers map[string]int64 // bytes of those first writes, by Profile.group
}

type accountKey struct {
	lane  uint32 // call.Call.Lane
	stage Stage
	group string // Profile.group
}

// An account has what a connection has written, and what takes have paid for.
type account struct {
	owed   int64 // bytes beyond the credit; negative: credit that it has not used
	spare  int64 // credit that has come since owed went beyond a share, and is not used
	credit int64 // of all takes, when owed and spare were computed
}

// spend reports whether a connection may write so many bytes, and notes them if so. credit is that of all takes so far.
//
// Only what it owes already must be within its share, so that one job of any size can be kept. Beyond the share it may
// still write what later takes pay for, because its next write may keep the job of such a take.
func (a *allowances) spend(key accountKey, bytes, credit, share int64) bool {
	if a.accounts == nil || len(a.accounts) >= maxRemembered {
		a.accounts = make(map[accountKey]account)
	}
	one, known := a.accounts[key]
	if !known && key.stage == Scarce && !a.admitNewcomer(key.group, bytes, share) {
		return false
	}
	earned, ok := credit-one.credit, true
	if one.credit = credit; one.owed <= share {
		one.owed, one.spare = max(one.owed-earned, -share)+bytes, 0
	} else if one.spare = min(one.spare+earned, max(share, earned)); bytes <= one.spare {
		one.spare -= bytes
	} else {
		ok = false
	}
	a.accounts[key] = one
	return ok
}

// admitNewcomer is spend for the account of all first writes. They may take half of the room.
func (a *allowances) admitNewcomer(group string, bytes, share int64) bool {
	if a.newcomers[group] > shares/2*share {
		return false
	}
	if a.newcomers == nil {
		a.newcomers = make(map[string]int64)
	}
	a.newcomers[group] += bytes
	return true
}
