package placement

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"millrace/internal/base/input"
	"millrace/internal/base/level"
)

// Settings are given when the cluster is created. An operator can change all but Shards and Expect afterwards.
type Settings struct {
	Shards   int // data shards to create
	Replicas int // desired replicas of each shard; a smaller cluster has one per node
	// Expect is the number of nodes that the cluster is meant to have at least. The shards are created when so many
	// have joined. A restore and a higher number of replicas raise it; see Map.RequiredCopies.
	Expect int
	// AutoSplit says what happens to shards that are too large or too busy. It is SplitAdvise at the first
	// level.
	AutoSplit AutoSplit
	// SnapshotMiB is the setting snapshot-rate in MiB a second; 0 is the default. See SnapshotRate.
	SnapshotMiB int
	// MovesPaused says that no replica moves for the sake of balance, and that new replicas get no snapshot.
	MovesPaused bool
	// Balance says for which reasons replicas and leaderships move between healthy nodes.
	Balance Balance
	// TierGraceMS is the setting tier-grace; 0 is the default. See TierGrace.
	TierGraceMS int64
	// FlushDB says that clients may use FLUSHDB in the databases 1 to 15 on every node. It is on in a new cluster. An upgrade
	// leaves it off, because the operator of an older cluster may rely on the refusal.
	FlushDB bool
	// LeaderLocality names the places in which the leaders of data shards should be; empty: anywhere.
	LeaderLocality string
}

// check returns the first invalid setting as an error, or nil.
func (s Settings) check() error {
	for _, f := range []struct {
		name      string
		n, lo, hi int
	}{
		{"shards", s.Shards, 1, MaxShards},
		{"replicas", s.Replicas, 1, MaxReplicas},
		{"expected nodes", s.Expect, 1, MaxNodes},
		{"MiB a second", s.SnapshotMiB, 0, maxSnapshotMiB},
	} {
		if f.n < f.lo || f.n > f.hi {
			return fmt.Errorf("%d %s is not between %d and %d", f.n, f.name, f.lo, f.hi)
		}
	}
	if int(s.AutoSplit) >= len(autoSplits) {
		return fmt.Errorf("unknown auto-split %d", s.AutoSplit)
	}
	if int(s.Balance) >= len(balances) {
		return fmt.Errorf("unknown balance %d", s.Balance)
	}
	return nil
}

// Balance says how the controller makes the nodes even. With any value, it replaces missing replicas, spreads
// them over localities, and relieves full disks.
type Balance uint8

// The values of the setting balance.
const (
	BalanceLoad   Balance = iota // by the numbers of replicas and leaderships, by bytes, and by busy time
	BalanceCounts                // by these numbers only
	BalanceOff                   // not at all
)

var balances = [...]string{BalanceLoad: "load", BalanceCounts: "counts", BalanceOff: "off"}

// String returns the word for b in SETTINGS.SET.
func (b Balance) String() string { return balances[b] }

// AutoSplit says what happens to shards that are too large or too busy.
type AutoSplit uint8

// The values of the setting auto-split.
const (
	SplitAdvise AutoSplit = iota // millrace status names them, and the command to run
	SplitOff                     // nothing
	SplitOn                      // they are split
)

var autoSplits = [...]string{SplitAdvise: "advise", SplitOff: "off", SplitOn: "on"}

// String returns the word for a in SETTINGS.SET.
func (a AutoSplit) String() string { return autoSplits[a] }

// Bounds of the setting snapshot-rate, in MiB a second. At the lowest rate a chunk still arrives
// long before its receiver gives up.
const (
	defaultSnapshotMiB = 64
	maxSnapshotMiB     = 10 << 10
)

// SnapshotRate returns how many bytes a second each node may send for all its snapshots together.
func (s Settings) SnapshotRate() int64 { return int64(cmp.Or(s.SnapshotMiB, defaultSnapshotMiB)) << 20 }

// PlainSetting rewrites the value of a setting, as an operator has typed it, into the form that SETTINGS.SET has in every release.
// For example, the snapshot-rate 1.5G becomes 1431MiB, the nearest whole number. A value that it cannot read stays as it is.
func PlainSetting(name, value string) string {
	if rate, err := input.Rate(value); name == "snapshot-rate" && err == nil && rate >= 1e6 && rate <= maxSnapshotMiB<<20 {
		return fmt.Sprint((rate+1<<19)>>20, "MiB")
	}
	words, isSwitch := switchSettings[name]
	switch on, err := input.Bool(value); {
	case !isSwitch || err != nil:
		return value
	case on:
		return words.on
	}
	return words.off
}

// switchSettings holds the settings that can be switched on and off, with their words for that.
var switchSettings = map[string]struct{ on, off string }{"auto-split": {"on", "off"}, "balance": {"load", "off"}, "moves": {"on", "paused"}, "flushdb": {"on", "off"}}

// settingsSet changes a setting of the cluster.
func settingsSet(m *Map, args []string) (*Map, error) {
	s, value := m.Settings, strings.ToLower(args[1])
	switch args[0] {
	case "replicas":
		return setReplicas(m, args)
	case "tier-grace":
		return setTierGrace(m, args[1])
	case "leader-locality":
		return setLeaderLocality(m, args[1])
	case "auto-split":
		i := slices.Index(autoSplits[:], value)
		if i < 0 {
			return refuse("%.40q is not off, advise or on", args[1])
		}
		s.AutoSplit = AutoSplit(i)
	case "balance":
		i := slices.Index(balances[:], value)
		if i < 0 {
			return refuse("%.40q is not off, counts or load", args[1])
		}
		s.Balance = Balance(i)
	case "snapshot-rate":
		digits, hasUnit := strings.CutSuffix(strings.TrimSuffix(value, "/s"), "mib")
		n, err := strconv.Atoi(digits)
		if !hasUnit || err != nil || n < 1 || n > maxSnapshotMiB {
			return refuse("%.40q is not a rate between 1MiB and %dMiB", args[1], maxSnapshotMiB)
		}
		s.SnapshotMiB = n
	case "moves":
		if value != "on" && value != "paused" {
			return refuse("%.40q is neither on nor paused", args[1])
		}
		s.MovesPaused = value == "paused"
	case "flushdb":
		if m.Level < level.FlushSetting {
			return refuse("flushdb needs feature level %d, and the cluster is at %d: see millrace cluster upgrade status", level.FlushSetting, m.Level)
		}
		if value != "on" && value != "off" {
			return refuse("%.40q is neither on nor off", args[1])
		}
		s.FlushDB = value == "on"
	default:
		return refuse("there is no setting %.40q that can change: there are replicas, balance, auto-split, snapshot-rate and moves, flushdb for caches, leader-locality for regions, and tier-grace for tiered storage", args[0])
	}
	if s != m.Settings {
		m = m.next()
		m.Settings = s
	}
	return m, nil
}

// setReplicas changes the desired number of replicas, which the controller then gives to each shard. A
// lower number is refused unless fewer-replicas is 1, because every shard loses a copy.
func setReplicas(m *Map, args []string) (*Map, error) {
	if args[2] != "0" && args[2] != "1" {
		return refuse("%.40q is neither 0 nor 1", args[2])
	}
	n, err := strconv.Atoi(args[1])
	if err != nil {
		return refuse("%.40q is not a number", args[1])
	}
	if n == m.Settings.Replicas {
		return m, nil
	}
	if why := m.FewerReplicas(n); why != "" && args[2] == "0" {
		return refuse("%s", why)
	}
	next := m.next()
	next.Settings.Replicas = n
	if err := next.Settings.check(); err != nil {
		return refuse("%v", err)
	}
	if m.Level >= level.ReplicasRaiseExpect && n > m.Settings.Replicas && len(m.Shards) > 0 {
		next.Settings.Expect = max(m.Settings.Expect, n)
	}
	return next, nil
}

// IntendedNodes returns the number of nodes that the cluster has had or was told to expect. Removed nodes count.
func (m *Map) IntendedNodes() int { return max(m.Settings.Expect, len(m.Nodes)) }

// RequiredCopies returns the number of copies that each shard has in a healthy cluster. That is the setting
// replicas, unless the cluster never was meant to have so many nodes. With three replicas, a cluster that was
// founded as one node requires one copy, and the only survivor of three nodes requires three.
func (m *Map) RequiredCopies() int { return min(m.Settings.Replicas, m.IntendedNodes()) }

// RequiredVoters returns the least number of voters of a shard, which may be the meta group, once the controller
// has done its work. While a shard has fewer replicas than desired, one of an even number may be without a vote.
func (m *Map) RequiredVoters(id uint32) int {
	s := m.Shard(id)
	if s == nil {
		return m.metaVoters()
	}
	n := min(len(s.Replicas), m.Settings.Replicas)
	if n < m.Settings.Replicas && n%2 == 0 {
		return n - 1
	}
	return n
}

// FewerReplicas returns why n replicas of each shard would be too few, or "" if no shard loses a copy.
func (m *Map) FewerReplicas(n int) string {
	if n >= m.Settings.Replicas {
		return ""
	}
	return fmt.Sprintf("each shard would have %d replicas instead of %d", n, m.Settings.Replicas)
}

// Waits returns what a shard, which may be the meta group, still lacks or has too much with the status st
// until it has the replicas that the settings and the active nodes call for. It returns "" if they are there.
func (m *Map) Waits(id uint32, st *ShardStatus) string {
	voters, _ := st.voters("")
	s := m.Shard(id)
	if s == nil {
		if want := m.metaVoters(); voters != want {
			return fmt.Sprintf("has %d voters, and is to have %d", voters, want)
		}
		return ""
	}
	want := min(m.Settings.Replicas, len(m.Active()))
	switch {
	case len(s.Replicas) != want:
		return fmt.Sprintf("is at %d nodes, and is to be at %d", len(s.Replicas), want)
	case m.isSettled(s, st):
		return ""
	}
	for _, id := range s.Replicas {
		o := st.Server(id)
		if o != nil && o.Voter {
			continue
		}
		why := "waits until node " + shortID(id) + " has its copy"
		switch {
		case m.Settings.MovesPaused:
			why += ", but moves are paused"
		case o != nil && o.Snapshot != nil:
			why += ": " + o.Snapshot.String()
		case o != nil && o.Setback.Refusal != "":
			why += ", but " + o.Setback.Refusal
		}
		return why
	}
	return fmt.Sprintf("has %d replicas, and is to have %d", len(st.Servers), want)
}

// metaVoters returns the desired number of voters of the meta group: 1, 3 or 5, as far as the cluster has
// active nodes.
func (m *Map) metaVoters() int {
	n := min(len(m.Active()), MaxMetaVoters)
	return n - (1 - n%2)
}
