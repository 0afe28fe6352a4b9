package datadir

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"

	"millrace/internal/base/durable"
	"millrace/internal/base/level"
	"millrace/node/placement"
	"millrace/raftlog/disk"
)

// Identity names a node and its cluster. The node ID is made with the data directory and
// never changes. An emptied directory therefore becomes a new node: the old one's votes are
// forgotten, and must not be cast a second time under its ID.
type Identity struct {
	// Format is the active feature level of the cluster, as far as this node knows, and Release
	// the version that raised it. Both are in the file at every level, so that a version that does not
	// fit can name the one to install.
	Format    uint8  `json:"format"`
	Release   string `json:"release,omitempty"`
	NodeID    string `json:"node_id"`
	ClusterID string `json:"cluster_id,omitempty"` // empty until the node is in a cluster
}

// identityContent is the content of IdentityFile. Without the sum, one flipped bit could
// turn the ID into that of another node.
type identityContent struct {
	Identity
	Sum string `json:"sum,omitempty"` // CRC-32C of the rest; early versions wrote none
}

// sum returns the checksum of id. Every format uses the same one, so that a file of a newer
// format can be told from a damaged file.
func (id Identity) sum() string {
	text := fmt.Sprintf("%d %s %s %s", id.Format, id.Release, id.NodeID, id.ClusterID)
	return fmt.Sprintf("%08x", crc32.Checksum([]byte(text), crc32.MakeTable(crc32.Castagnoli)))
}

// LevelOneIdentity is the content of IdentityFile in a directory of level 1, which only package legacy can read.
type LevelOneIdentity struct {
	Format    int    `json:"format"`
	NodeID    string `json:"node_id"`
	ClusterID string `json:"cluster_id"` // empty if the node never joined a cluster
	Sum       string `json:"sum"`
}

// Intact reports whether id is of level 1 and has the right checksum. Later levels sum one more field.
func (id LevelOneIdentity) Intact() bool {
	text := fmt.Sprintf("1 %s %s", id.NodeID, id.ClusterID)
	return id.Format == 1 && id.Sum == fmt.Sprintf("%08x", crc32.Checksum([]byte(text), crc32.MakeTable(crc32.Castagnoli)))
}

// isOfLevelOne reports whether b is the intact IdentityFile of a directory of level 1.
func isOfLevelOne(b []byte) bool {
	var id LevelOneIdentity
	return json.Unmarshal(b, &id) == nil && id.Intact()
}

// loadIdentity reads the identity of dir, or makes one if dir has none.
func loadIdentity(dir string) (Identity, error) {
	id, err := ReadIdentity(dir)
	if errors.Is(err, os.ErrNotExist) {
		id = Identity{Format: level.Served.Min, NodeID: RandomID()}
		return id, id.Save(dir)
	}
	return id, err
}

// ReadIdentity reads the identity of dir. It is an error if dir has none.
func ReadIdentity(dir string) (Identity, error) {
	path := filepath.Join(dir, IdentityFile)
	b, err := os.ReadFile(path)
	if err != nil {
		return Identity{}, fmt.Errorf("data directory: %w", err)
	}
	return parseIdentity(path, b)
}

// parseIdentity checks b, the content of the file at path, and returns its identity.
func parseIdentity(path string, b []byte) (Identity, error) {
	var r identityContent
	if err := json.Unmarshal(b, &r); err != nil {
		return Identity{}, fmt.Errorf("%s: %w: %w", path, ErrIdentity, err)
	}
	id := r.Identity
	switch {
	case isOfLevelOne(b):
		return Identity{}, fmt.Errorf("%s: %w", filepath.Dir(path), errLevelOne)
	case r.Sum != "" && r.Sum != id.sum():
		return Identity{}, fmt.Errorf("%s: %w: its sum is %.20q, but the sum of its content is %q", path, ErrIdentity, r.Sum, id.sum())
	case id.Format > level.Served.Max:
		return Identity{}, fmt.Errorf("%s: %w: %w", path, disk.ErrNewerFormat, level.Check("the data directory", id.Format, id.Release))
	case id.Format < 1:
		return Identity{}, fmt.Errorf("%s: %w: format %d", path, ErrIdentity, id.Format)
	case !placement.ValidID(id.NodeID):
		return Identity{}, fmt.Errorf("%s: %w: node_id %.50q is not 40 hex digits", path, ErrIdentity, id.NodeID)
	case id.ClusterID != "" && !placement.ValidID(id.ClusterID):
		return Identity{}, fmt.Errorf("%s: %w: cluster_id %.50q is not 40 hex digits", path, ErrIdentity, id.ClusterID)
	}
	return id, nil
}

// Save replaces the identity file. A crash leaves either the old file or the new one.
func (id Identity) Save(dir string) error { return id.SaveAs(filepath.Join(dir, IdentityFile)) }

// SaveAs writes the identity to another path than that of IdentityFile.
func (id Identity) SaveAs(path string) error {
	b, err := json.MarshalIndent(identityContent{id, id.sum()}, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteFile(path, append(b, '\n'))
}

// RandomID returns 40 random hex digits, the form of a Redis Cluster node ID.
func RandomID() string {
	var b [20]byte
	rand.Read(b[:]) // never fails: see crypto/rand
	return hex.EncodeToString(b[:])
}
