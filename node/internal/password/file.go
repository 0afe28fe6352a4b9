package password

import (
	"crypto/pbkdf2"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"
)

// markRounds makes each guess at the password behind a mark cost some ten milliseconds. Nodes must agree on it.
const markRounds = 50_000

// A File is a node's account of its password file. It travels as JSON, so later releases may add fields.
type File struct {
	Mark   string `json:"mark,omitempty"` // see Mark; empty: the node has no password
	Origin Origin `json:"origin,omitempty"`
}

// Mark returns a slow hash of the sum of a password, by which the nodes of one cluster compare their files.
func Mark(cluster, sum string) (string, error) {
	key, err := pbkdf2.Key(sha256.New, sum, []byte("millrace password file "+cluster), markRounds, sha256.Size)
	return hex.EncodeToString(key), err
}

// Differing returns the nodes whose files need an operator's look, in order. stored says whether the cluster stores a password.
//
// If it does, these are the files whose password it has never had. A file that a command has outdated is no slip.
// Otherwise each node uses its own file, and these are the ones outside the largest set of equal files, or all if there is a tie.
func Differing(files map[string]File, stored bool) []string {
	nodes := slices.Sorted(maps.Keys(files))
	if stored {
		return slices.DeleteFunc(nodes, func(node string) bool { return files[node].Origin == Known })
	}
	counts := make(map[string]int)
	for _, f := range files {
		counts[f.Mark]++
	}
	return slices.DeleteFunc(nodes, func(node string) bool {
		own := files[node].Mark
		for mark, count := range counts {
			if mark != own && count >= counts[own] {
				return false
			}
		}
		return true
	})
}
