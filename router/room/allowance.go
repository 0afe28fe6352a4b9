package room

const (
	// A share is 1/shares of the room that is left above the stage Exhausted. So it shrinks with each connection that
	// floods the disk, and some room always remains for the others.
	shares = 8
	// Each take pays for creditFactor times its bytes and creditBytes more: a job is wrapped when it is kept, and gains an
	// error with its stack when it fails.
	creditFactor = 2
	creditBytes  = 4 << 10
	// maxAccounts bounds the accounts. At that number they are all forgotten.
	maxAccounts = 1 << 16
)

// allowances decides which connections have written too much to be handing jobs over. Each one has an account for each stage and
// each data type. For example, a job of Sidekiq pushes further jobs until it is refused. It then fails, and the same connection
// can still store its retry in a sorted set.
//
// At the stage Scarce, the connections also have a total for each type, so that many producers together leave the room that
// workers need to resume. The zero value is ready.
type allowances struct {
	accounts map[accountKey]account
	totals   map[totalKey]total
}

type accountKey struct {
	lane  uint32 // call.Call.Lane
	stage Stage
	totalKey
}

type totalKey struct {
	group string // Profile.group
	// userOnly is Profile.UserOnly at the stage Scarce. A user may be beyond its limit for days, and its writes must not
	// shrink the shares of the others once the disks are Scarce.
	userOnly bool
}

// An account has what a connection has written, and what takes have paid for.
type account struct {
	owed   int64 // bytes beyond the credit; negative: credit that it has not used
	spare  int64 // credit that has come since owed went beyond a share, and is not used
	credit int64 // of all takes, when owed and spare were computed
}

// A total has the bytes that all connections have written to one data type since workers were held.
type total struct {
	all   int64
	first int64 // of the first write of each connection, because some producers connect anew for each job
}

// A standing is an account as it stands now, with the share against which it is measured.
type standing struct {
	account
	key    accountKey
	share  int64
	isNew  bool
	barred bool // it is new, and the first writes have taken half of the room
}

// standing returns the standing of an account. credit is that of all takes so far, and room the bytes above the stage Exhausted.
func (a *allowances) standing(key accountKey, credit, room int64) standing {
	one, known := a.accounts[key]
	s := standing{account: one, key: key, share: room / shares, isNew: !known}
	if t := a.totals[key.totalKey]; key.stage == Scarce && room > 0 {
		left := float64(room) / float64(room+t.all) // the part of the room that a flood of this type has left
		s.share = int64(float64(s.share) * left * left)
		s.barred = s.isNew && t.first > room/2
	}
	earned := credit - s.credit
	s.credit = credit
	if s.flooded() {
		s.spare = min(s.spare+earned, max(s.share, earned))
	} else {
		s.owed, s.spare = max(s.owed-earned, -s.share), 0
	}
	return s
}

// flooded reports whether the connection has written more than its share.
func (s *standing) flooded() bool { return s.owed > s.share }

// fits reports whether the connection may write so many bytes. Only what it owes already must be within its share, so that one job of
// any size can be kept. Beyond the share it may still write what later takes pay for, because it may keep the job of such a take.
func (s *standing) fits(bytes int64) bool {
	if s.flooded() {
		return bytes <= s.spare
	}
	return !s.barred
}

// spend notes that the connection of s writes so many bytes.
func (a *allowances) spend(s standing, bytes int64) {
	if a.accounts == nil || len(a.accounts) >= maxAccounts {
		a.accounts = make(map[accountKey]account)
	}
	if s.flooded() {
		s.spare -= bytes
	} else {
		s.owed += bytes
	}
	a.accounts[s.key] = s.account
	if s.key.stage != Scarce {
		return
	}
	if a.totals == nil {
		a.totals = make(map[totalKey]total)
	}
	t := a.totals[s.key.totalKey]
	t.all += bytes
	if s.isNew {
		t.first += bytes
	}
	a.totals[s.key.totalKey] = t
}
