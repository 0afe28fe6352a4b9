package placement

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"

	"millrace/internal/base/level"
	"millrace/internal/base/wire"
)

// The encoding of a map, which is the value of the map's key. Numbers are unsigned
// varints. Text is its length as a varint, then its bytes. A node reference is the
// node's position in the list of nodes, from 0.
//
//	 0
//	+--------+---------+---------+---------+---------------+--------+----------+--------+-------------+--------------+
//	| level  | release | version | cluster | auto-finalize | shards | replicas | expect | n | n nodes | k | k shards |
//	| u8     | text    |         | text    | 0/1           |        |          |        |   |         |   |          |
//	+--------+---------+---------+---------+---------------+--------+----------+--------+-------------+--------------+
//	| users' version | u | u × (name text, rules text, made) | next shard | e | e ended shards |
//	+----------------+---+-----------------------------------+------------+---+----------------+
//	| from level 2 on: auto-split | snapshot rate in MiB | moves paused 0/1 | balance |
//	+-----------------------------+----------------------+------------------+---------+
//	| from level 5 on: flushdb 0/1 |
//	+------------------------------+---------------------------------------+
//	| from level 3 on, only if Map.HasTier or more follows: see appendTier |
//	+----------------------------------------------------------------------+
//	| from level 4 on, only if it is set or more follows: leader-locality text |
//	+--------------------------------------------------------------------------+
//	| from level 7 on, only if there are any: see EndedSessions.append |
//	+------------------------------------------------------------------+
//
//	node:  | id text | peer text | client text | gossip text | http text | client-tls text | joined | state |
//	       | min level | max level | release text | drained 0/1 | from level 2 on: locality text | drained until ms |
//	       | from level 6 on: former peer text |
//	shard: | id | first | last | version | founded 0/1 | f | f × node | r | r × node | preferred: node + 1, or 0 |
//	       | parent | cut | heir | from level 2 on: pinned 0/1 |
//	ended: | id | heir | r | r × node |
//
// A map has exactly one encoding: lists are sorted, numbers have their shortest form, and
// no bytes follow the end. References keep it small: a map of 64 shards on 5 nodes takes
// less than 2 KiB.
//
// The active level is the format of the rest. Level and release come first at every level, so
// that a version that cannot read the rest can still name the one to install.

// ErrFormat is wrapped by the errors of DecodeMap: the bytes are not a map in a format
// that this build knows.
var ErrFormat = errors.New("placement: not a map of a known format")

// Append appends the encoding of m to dst. m must pass Check.
func (m *Map) Append(dst []byte) []byte {
	dst = wire.AppendBytes(append(dst, m.Level), m.Release)
	dst = binary.AppendUvarint(dst, m.Version)
	dst = wire.AppendBytes(dst, m.ClusterID)
	dst = wire.AppendBool(dst, m.AutoFinalize)
	for _, n := range []int{m.Settings.Shards, m.Settings.Replicas, m.Settings.Expect, len(m.Nodes)} {
		dst = binary.AppendUvarint(dst, uint64(n))
	}
	for i := range m.Nodes {
		n := &m.Nodes[i]
		for _, s := range []string{n.ID, n.PeerAddr, n.ClientAddr, n.GossipAddr, n.HTTPAddr, n.ClientTLSAddr} {
			dst = wire.AppendBytes(dst, s)
		}
		dst = binary.AppendUvarint(dst, n.Joined)
		dst = binary.AppendUvarint(dst, uint64(n.State))
		dst = append(dst, n.Levels.Min, n.Levels.Max)
		dst = wire.AppendBytes(dst, n.Release)
		dst = wire.AppendBool(dst, n.Drained)
		if m.Level >= level.Operations {
			dst = binary.AppendUvarint(wire.AppendBytes(dst, n.Locality), n.DrainedUntilMS)
		}
		if m.Level >= level.FormerAddresses {
			dst = wire.AppendBytes(dst, n.FormerPeerAddr)
		}
	}
	dst = binary.AppendUvarint(dst, uint64(len(m.Shards)))
	for i := range m.Shards {
		s := &m.Shards[i]
		for _, n := range []uint64{uint64(s.ID), uint64(s.First), uint64(s.Last), s.Version} {
			dst = binary.AppendUvarint(dst, n)
		}
		dst = wire.AppendBool(dst, s.Founded)
		dst = m.appendRefs(dst, s.Founders)
		dst = m.appendRefs(dst, s.Replicas)
		preferred := 0
		if s.Preferred != "" {
			i, _ := m.nodeIndex(s.Preferred)
			preferred = i + 1
		}
		for _, n := range []uint64{uint64(preferred), uint64(s.Parent), uint64(s.Cut), uint64(s.Heir)} {
			dst = binary.AppendUvarint(dst, n)
		}
		if m.Level >= level.Operations {
			dst = wire.AppendBool(dst, s.Pinned)
		}
	}
	dst = binary.AppendUvarint(dst, m.UsersVersion)
	dst = binary.AppendUvarint(dst, uint64(len(m.Users)))
	for _, u := range m.Users {
		dst = binary.AppendUvarint(wire.AppendBytes(wire.AppendBytes(dst, u.Name), u.Rules), u.Made)
	}
	dst = binary.AppendUvarint(dst, uint64(m.NextShard))
	dst = binary.AppendUvarint(dst, uint64(len(m.Ended)))
	for _, e := range m.Ended {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(e.ID)), uint64(e.Heir))
		dst = m.appendRefs(dst, e.Replicas)
	}
	if m.Level >= level.Operations {
		dst = append(dst, byte(m.Settings.AutoSplit))
		dst = wire.AppendBool(binary.AppendUvarint(dst, uint64(m.Settings.SnapshotMiB)), m.Settings.MovesPaused)
		dst = append(dst, byte(m.Settings.Balance))
	}
	if m.Level >= level.FlushSetting {
		dst = wire.AppendBool(dst, m.Settings.FlushDB)
	}
	home := m.Settings.LeaderLocality
	hasLogOuts := len(m.EndedSessions) > 0
	if m.HasTier() || home != "" || hasLogOuts {
		dst = m.appendTier(dst)
	}
	if home != "" || hasLogOuts {
		dst = wire.AppendBytes(dst, home)
	}
	if hasLogOuts {
		dst = m.EndedSessions.append(dst)
	}
	return dst
}

func (m *Map) appendRefs(dst []byte, ids []string) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(ids)))
	for _, id := range ids {
		i, _ := m.nodeIndex(id)
		dst = binary.AppendUvarint(dst, uint64(i))
	}
	return dst
}

// DecodeMap decodes the bytes that Append wrote. Its errors wrap ErrFormat.
func DecodeMap(b []byte) (*Map, error) {
	d := decoder{Rest: b}
	m := d.readMap()
	if d.err == nil && len(d.Rest) > 0 && m.Level >= level.Tiering {
		d.optionalParts(m)
	}
	if d.err == nil && len(d.Rest) > 0 {
		d.fail("%d bytes follow the end of the map", len(d.Rest))
	}
	if d.err == nil {
		if err := m.Check(); err != nil {
			d.fail("%v", err)
		}
	}
	if d.err != nil {
		return nil, d.err
	}
	return m, nil
}

// decoder reads the fields of a map, and keeps the first error, which names its field.
type decoder struct {
	wire.Reader
	err error
}

func (d *decoder) fail(format string, args ...any) {
	if d.Require(false); d.err == nil {
		d.err = fmt.Errorf("%w: %s", ErrFormat, fmt.Sprintf(format, args...))
	}
}

// number reads a varint up to limit. It accepts only the shortest form, because a map has
// exactly one encoding.
func (d *decoder) number(what string, limit uint64) uint64 {
	b := d.Rest
	n := d.Uvarint()
	switch size := len(b) - len(d.Rest); {
	case d.Bad || size > 1 && b[size-1] == 0:
		d.fail("%s: not a varint in its shortest form", what)
	case n > limit:
		d.fail("%s: %d is above %d", what, n, limit)
	default:
		return n
	}
	return 0
}

func (d *decoder) byte(what string) uint8 {
	if len(d.Rest) == 0 {
		d.fail("%s: no bytes are left", what)
	}
	return d.U8()
}

func (d *decoder) text(what string) string { return d.textUpTo(what, maxAddrBytes) }

func (d *decoder) textUpTo(what string, limit uint64) string {
	n := d.number(what, limit)
	if n > uint64(len(d.Rest)) {
		d.fail("%s: only %d of %d bytes are there", what, len(d.Rest), n)
	}
	return string(d.Take(n))
}

func (d *decoder) readMap() *Map {
	m := &Map{Level: d.byte("level"), Release: d.text("release")}
	if m.Level > level.Served.Max && d.err == nil {
		d.err = fmt.Errorf("%w: %w", ErrFormat, level.Check("the cluster map", m.Level, m.Release))
		return nil
	}
	m.Version, m.ClusterID = d.number("version", anyNumber), d.text("cluster")
	m.AutoFinalize = d.number("auto-finalize", 1) == 1
	m.Settings.Shards = int(d.number("shards", MaxShards))
	m.Settings.Replicas = int(d.number("replicas", MaxReplicas))
	m.Settings.Expect = int(d.number("expect", MaxNodes))
	nodes := d.number("nodes", MaxNodes)
	for range nodes {
		if d.err != nil { // the bytes ended before the announced number of nodes
			return m
		}
		m.Nodes = append(m.Nodes, d.node(m.Level))
	}
	shards := d.number("shard count", MaxShards)
	for range shards {
		if d.err != nil {
			return m
		}
		s := Shard{
			ID: uint32(d.number("shard ID", MaxShardID)), First: uint16(d.number("first slot", Slots-1)),
			Last: uint16(d.number("last slot", Slots-1)), Version: d.number("shard version", anyNumber),
			Founded: d.number("founded", 1) == 1, Founders: d.refs(m, "founders"), Replicas: d.refs(m, "replicas"),
		}
		if p := d.number("preferred", uint64(len(m.Nodes))); p > 0 {
			s.Preferred = m.Nodes[p-1].ID
		}
		s.Parent, s.Cut, s.Heir = uint32(d.number("parent", MaxShardID)), uint16(d.number("cut", Slots-1)), uint32(d.number("heir", MaxShardID))
		s.Pinned = m.Level >= level.Operations && d.number("pinned", 1) == 1
		m.Shards = append(m.Shards, s)
	}
	m.UsersVersion = d.number("version of the users", anyNumber)
	users := d.number("users", MaxUsers)
	for range users {
		if d.err != nil {
			return m
		}
		m.Users = append(m.Users, User{
			Name: d.textUpTo("user name", maxUserBytes), Rules: d.textUpTo("rules", maxUserBytes), Made: d.number("version that made the user", anyNumber),
		})
	}
	m.NextShard = uint32(d.number("next shard", MaxShardID+1))
	ended := d.number("ended shards", MaxShardID)
	for range ended {
		if d.err != nil {
			return m
		}
		m.Ended = append(m.Ended, Ended{
			ID: uint32(d.number("ended shard", MaxShardID)), Heir: uint32(d.number("heir", MaxShardID)), Replicas: d.refs(m, "replicas"),
		})
	}
	if m.Level >= level.Operations {
		m.Settings.AutoSplit = AutoSplit(d.byte("auto-split"))
		m.Settings.SnapshotMiB = int(d.number("snapshot rate", maxSnapshotMiB))
		m.Settings.MovesPaused = d.number("moves paused", 1) == 1
		m.Settings.Balance = Balance(d.byte("balance"))
	}
	m.Settings.FlushDB = m.Level >= level.FlushSetting && d.number("flushdb", 1) == 1
	return m
}

// optionalParts reads the end of a map. Its last part must not be empty, because a map has exactly one encoding.
func (d *decoder) optionalParts(m *Map) {
	d.tier(m)
	empty := !m.HasTier()
	if len(d.Rest) > 0 && m.Level >= level.LeaderLocality {
		home := d.text("leader-locality")
		empty = home == ""
		if !empty {
			m.Settings.LeaderLocality = home
		}
	}
	if len(d.Rest) > 0 && m.Level >= level.LogOutsEndSessions {
		m.EndedSessions = d.endedSessions()
		empty = len(m.EndedSessions) == 0
	}
	if empty {
		d.fail("bytes follow the end of the map")
	}
}

// anyNumber is the limit of numbers that have none.
const anyNumber = 1<<64 - 1

// node reads a node of a map at the active level.
func (d *decoder) node(active uint8) Node {
	n := Node{
		ID: d.text("node ID"), PeerAddr: d.text("peer address"), ClientAddr: d.text("client address"),
		GossipAddr: d.text("gossip address"), HTTPAddr: d.text("http address"), ClientTLSAddr: d.text("client-tls address"),
		Joined: d.number("joined", anyNumber), State: NodeState(d.number("state", uint64(Dead))),
		Levels: level.Range{Min: d.byte("lowest level"), Max: d.byte("highest level")}, Release: d.text("release"),
		Drained: d.number("drained", 1) == 1,
	}
	if active >= level.Operations {
		n.Locality, n.DrainedUntilMS = d.text("locality"), d.number("drained until", anyNumber)
	}
	if active >= level.FormerAddresses {
		n.FormerPeerAddr = d.text("former peer address")
	}
	return n
}

func (d *decoder) refs(m *Map, what string) []string {
	n := d.number(what, MaxReplicas)
	var ids []string
	for range n {
		i := d.number(what, MaxNodes)
		if d.err == nil && i >= uint64(len(m.Nodes)) {
			d.fail("%s: node %d of a list of %d", what, i, len(m.Nodes))
		}
		if d.err != nil {
			return nil
		}
		ids = append(ids, m.Nodes[i].ID)
	}
	return ids
}

// mapKey is the key of the map in the state. The length leads the name, as in every key
// of the state. A length of 0xFFFF marks the keys of package shard.
//
//	 0       2      4       7
//	+-------+------+-------+------+
//	| 16384 | 3    | "map" | 'm'  |
//	| u16   | u16  | 3 B   | u8   |
//	+-------+------+-------+------+
const mapKey = "\x40\x00\x00\x03mapm"

// MapKey returns the key of the map in the meta group's state.
func MapKey() []byte { return []byte(mapKey) }

// String returns m as text, one node, shard or user a line, for the dump tool and for tests.
func (m *Map) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "map version %d of cluster %s: %d shards, %d replicas, %d nodes expected\n",
		m.Version, m.ClusterID, m.Settings.Shards, m.Settings.Replicas, m.Settings.Expect)
	fmt.Fprintf(&b, "level %d since release %s, auto-finalize=%t\n", m.Level, m.Release, m.AutoFinalize)
	for i := range m.Nodes {
		n := &m.Nodes[i]
		fmt.Fprintf(&b, "node %s joined %d %s peer=%s client=%s gossip=%s http=%s",
			n.ID, n.Joined, n.State, n.PeerAddr, n.ClientAddr, n.GossipAddr, n.HTTPAddr)
		if n.ClientTLSAddr != "" {
			fmt.Fprintf(&b, " client-tls=%s", n.ClientTLSAddr)
		}
		if n.Drained {
			b.WriteString(" drained")
		}
		if n.Locality != "" {
			fmt.Fprintf(&b, " locality=%s", n.Locality)
		}
		fmt.Fprintf(&b, " levels=%v release=%s\n", n.Levels, n.Release)
	}
	for i := range m.Shards {
		s := &m.Shards[i]
		fmt.Fprintf(&b, "shard %d slots %d-%d version %d founded=%t founders=%s replicas=%s preferred=%s\n",
			s.ID, s.First, s.Last, s.Version, s.Founded, shortIDs(s.Founders), shortIDs(s.Replicas), shortID(s.Preferred))
		if s.Cut != 0 {
			fmt.Fprintf(&b, "shard %d is to be split at slot %d into %d and %d\n", s.ID, s.Cut, s.Heir, s.Heir+1)
		}
		if s.Pinned {
			fmt.Fprintf(&b, "shard %d is pinned\n", s.ID)
		}
	}
	for _, e := range m.Ended {
		fmt.Fprintf(&b, "ended shard %d replicas=%s heirs=%d,%d\n", e.ID, shortIDs(e.Replicas), e.Heir, e.Heir+1)
	}
	if m.HasTier() {
		fmt.Fprintf(&b, "tier marker=%s grace=%v adopted=%s\n", m.Tier.Marker, m.Settings.TierGrace(), shortIDs(m.Tier.Adopted))
	}
	if m.Settings.LeaderLocality != "" {
		fmt.Fprintf(&b, "leader-locality %s\n", m.Settings.LeaderLocality)
	}
	if n := len(m.EndedSessions); n > 0 {
		fmt.Fprintf(&b, "ended sessions of the console: %d\n", n)
	}
	for _, u := range m.Users {
		fmt.Fprintf(&b, "user %q\n", u.Name) // the rules have sums of passwords
	}
	return b.String()
}

// shortID returns the beginning of an ID, enough to tell nodes apart in logs.
func shortID(id string) string {
	if id == "" {
		return "-"
	}
	return id[:min(8, len(id))]
}

func shortIDs(ids []string) string {
	short := make([]string, len(ids))
	for i, id := range ids {
		short[i] = shortID(id)
	}
	return strings.Join(short, ",")
}
