package gossip

import (
	"bytes"
	"fmt"
	"slices"
)

// SetKeys makes this node encrypt packets with the first key, and decrypt those with either. The
// second may be nil. The node must have been started with a key. SetKeys must not be called twice
// at once.
func (g *Gossip) SetKeys(first, second []byte) error {
	if err := g.keys.AddKey(first); err != nil {
		return fmt.Errorf("gossip: %w", err)
	}
	if err := g.keys.UseKey(first); err != nil {
		return fmt.Errorf("gossip: %w", err)
	}
	others := g.keys.GetKeys()[1:]
	if len(others) == 1 && bytes.Equal(others[0], second) {
		return nil
	}
	// The last key goes first, because RemoveKey would move those behind it while others read them.
	for _, key := range slices.Backward(others) {
		if err := g.keys.RemoveKey(key); err != nil {
			return fmt.Errorf("gossip: %w", err)
		}
	}
	if len(second) == 0 {
		return nil
	}
	if err := g.keys.AddKey(second); err != nil {
		return fmt.Errorf("gossip: second key: %w", err)
	}
	return nil
}
