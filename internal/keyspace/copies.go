package keyspace

const (
	defaultCopyBytes = 1 << 20
	// maxCopyRefusals is the number of refusals after which all copies make room for others.
	maxCopyRefusals = 64
)

// Copies bounds the memory in which decoded keys keep copies of their elements. Replicas may differ in what they keep, so no
// result and no unit may depend on it. Memory comes back only when all copies are dropped.
type Copies struct {
	// MaxBytes returns the bound. Nil means defaultCopyBytes.
	MaxBytes func() int

	holders  []CopyHolder
	bytes    int
	refusals int
}

// CopyHolder is a value that keeps a copy.
type CopyHolder interface{ DropCopy() }

// Left returns the bytes that can still be taken.
func (c *Copies) Left() int { return c.maxBytes() - c.bytes }

func (c *Copies) maxBytes() int {
	if c.MaxBytes == nil {
		return defaultCopyBytes
	}
	return c.MaxBytes()
}

// Take reserves n bytes for h, and reports whether there was room. If not, it may drop the copies of all holders.
func (c *Copies) Take(h CopyHolder, n int) bool {
	if n <= c.Left() {
		c.bytes += n
		c.holders = append(c.holders, h)
		return true
	}
	if n > c.maxBytes() { // dropping the others would not help
		return false
	}
	c.refusals++
	if c.refusals >= maxCopyRefusals {
		c.dropAll()
	}
	return false
}

func (c *Copies) dropAll() {
	for _, h := range c.holders {
		h.DropCopy()
	}
	*c = Copies{MaxBytes: c.MaxBytes}
}
