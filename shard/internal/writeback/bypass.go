package writeback

const (
	// judgedKeys is the least number of keys by which a bypass judges the cache.
	judgedKeys = 512
	// bypassBatches is the number of batches that run without the cache after it has saved too little.
	bypassBatches = 256
	// manyPassed is the number of tombstones in the way of one iterator from which the cache is needed again.
	manyPassed = 256
)

// bypass turns the cache off for a while if it saves less than a fifth of the writes, because then it only costs time.
// That happens when clients add to 20,000 streams in turn, or when a read forces a write-back after each batch.
type bypass struct {
	writes, keys int // since the last judgement
	left         int // batches that are yet to pass the cache by
}

// note counts the writes of a batch, and the keys that it has added to the unwritten ones.
func (p *bypass) note(writes, keys int) {
	p.writes, p.keys = p.writes+writes, p.keys+keys
}

// judge is called after a write-back. Earlier it would misjudge a shard with some hundred busy streams, because the first write
// of each key saves nothing.
func (p *bypass) judge() {
	if p.keys < judgedKeys {
		return
	}
	if p.writes < p.keys+p.keys/4 {
		p.left = bypassBatches
	}
	p.writes, p.keys = 0, 0
}

// saved counts reads that the cache has saved like so many writes.
func (p *bypass) saved(n int) { p.writes += n }

// takes reports whether the next batch passes the cache by.
func (p *bypass) takes() bool {
	if p.left == 0 {
		return false
	}
	p.left--
	return true
}
