package placement

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"millrace/internal/base/input"
	"millrace/internal/base/level"
	"millrace/internal/base/wire"
)

// Bounds of tiered storage. A command that would exceed one is refused.
const (
	defaultTierGrace = time.Hour
	minTierGrace     = time.Second
	maxTierGrace     = 3650 * 24 * time.Hour
	maxMarkerBytes   = 64
	maxAdopted       = 256
)

// Tier ties a cluster to the bucket of its tiered storage. It is zero below level 3.
type Tier struct {
	// Marker is the ID of an object in the bucket, by which a node tells the right bucket from a wrong or unmounted one.
	// It is empty until the first node with a bucket has set it, and never changes afterwards.
	Marker string
	// Adopted are the sorted IDs of the clusters that an operator has declared dead.
	Adopted []string
}

// OwnsObjectsOf reports whether this cluster may delete the objects that a cluster has uploaded.
func (m *Map) OwnsObjectsOf(cluster string) bool {
	return cluster == m.ClusterID || slices.Contains(m.Tier.Adopted, cluster)
}

// TierGrace returns how long an object stays in the bucket after its last use.
func (s Settings) TierGrace() time.Duration {
	return cmp.Or(time.Duration(s.TierGraceMS)*time.Millisecond, defaultTierGrace)
}

// HasTier reports whether the cluster has a bucket, or any setting for one.
func (m *Map) HasTier() bool {
	return m.Tier.Marker != "" || len(m.Tier.Adopted) > 0 || m.Settings.TierGraceMS != 0
}

func (m *Map) checkTier() error {
	t := &m.Tier
	switch grace := m.Settings.TierGrace(); {
	case m.HasTier() && m.Level < level.Tiering:
		return fmt.Errorf("tiered storage at level %d", m.Level)
	case grace < minTierGrace || grace > maxTierGrace:
		return fmt.Errorf("tier-grace %v", grace)
	case len(t.Marker) > maxMarkerBytes || strings.ContainsFunc(t.Marker, func(r rune) bool { return r <= ' ' || r >= 0x7f }):
		return fmt.Errorf("%.80q is not the ID of a marker", t.Marker)
	case len(t.Adopted) > maxAdopted:
		return fmt.Errorf("more than %d adopted clusters", maxAdopted)
	}
	for i, id := range t.Adopted {
		if !ValidID(id) || i > 0 && id <= t.Adopted[i-1] {
			return errors.New("the adopted clusters are no sorted IDs")
		}
	}
	return nil
}

// appendTier appends the part of a map that describes tiered storage.
//
//	+-------------+------------------------+---+------------------+
//	| marker text | tier-grace in ms, or 0 | a | a × cluster text |
//	+-------------+------------------------+---+------------------+
func (m *Map) appendTier(dst []byte) []byte {
	dst = binary.AppendUvarint(wire.AppendBytes(dst, m.Tier.Marker), uint64(m.Settings.TierGraceMS))
	dst = binary.AppendUvarint(dst, uint64(len(m.Tier.Adopted)))
	for _, id := range m.Tier.Adopted {
		dst = wire.AppendBytes(dst, id)
	}
	return dst
}

// tier reads what appendTier wrote.
func (d *decoder) tier(m *Map) {
	m.Tier.Marker = d.text("marker")
	m.Settings.TierGraceMS = int64(d.number("tier-grace", uint64(maxTierGrace.Milliseconds())))
	for range d.number("adopted clusters", maxAdopted) {
		m.Tier.Adopted = append(m.Tier.Adopted, d.text("adopted cluster"))
	}
}

// tierMarker runs TIER.MARKER. Only the first marker counts, so that nodes may race to set theirs.
func tierMarker(m *Map, args []string) (*Map, error) {
	if m.Tier.Marker != "" || args[0] == "" {
		return m, nil
	}
	m = m.next()
	m.Tier.Marker = args[0]
	return m, nil
}

// tierAdopt runs TIER.ADOPT: from now on, the garbage of another cluster is deleted like this cluster's own.
func tierAdopt(m *Map, args []string) (*Map, error) {
	i, adopted := slices.BinarySearch(m.Tier.Adopted, args[0])
	switch {
	case !ValidID(args[0]):
		return refuse("%.60q is not a cluster ID, which has %d hex digits", args[0], idBytes)
	case args[0] == m.ClusterID:
		return refuse("%s is this cluster, which needs no adoption", args[0])
	case adopted:
		return m, nil
	case len(m.Tier.Adopted) == maxAdopted:
		return refuse("a cluster can adopt at most %d others", maxAdopted)
	}
	m = m.next()
	m.Tier.Adopted = slices.Insert(m.Tier.Adopted, i, args[0])
	return m, nil
}

// setTierGrace changes the setting tier-grace.
func setTierGrace(m *Map, value string) (*Map, error) {
	grace, err := input.Duration(value)
	switch {
	case m.Level < level.Tiering:
		return refuse("tier-grace needs feature level %d, and the cluster is at %d: see millrace cluster upgrade status", level.Tiering, m.Level)
	case err != nil:
		return refuse("%v", err)
	case grace < minTierGrace || grace > maxTierGrace:
		return refuse("%.40q is not a duration between 1s and 3650d", value)
	case grace.Milliseconds() == m.Settings.TierGrace().Milliseconds():
		return m, nil
	}
	m = m.next()
	m.Settings.TierGraceMS = grace.Milliseconds()
	return m, nil
}
