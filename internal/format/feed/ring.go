package feed

import (
	"slices"
	"sort"
)

const (
	// pageBytes closes a page. The messages of one record always share a page.
	pageBytes = 256 << 10
	// recordBytes is about the memory of a Record without its messages.
	recordBytes = 64
)

// Record is the messages of one record of a shard's log.
type Record struct {
	Index    uint64
	Messages []byte
	AddedNS  int64 // on the clock of Ring.Expire
}

func (r Record) memory() int { return recordBytes + cap(r.Messages) }

// Ring keeps the newest messages of a replica, and knows which older ones it lacks. It takes no lock.
//
// For example, records 5, 7 and 9 have published, record 10 is applied, and the messages of record 5 were dropped.
// A request for those after 5 or 6 gets 7 and 9, through 10. A request for those after 4 gets a lost page.
type Ring struct {
	// MaxBytes bounds the memory. The oldest records are dropped to stay within it, but never the newest.
	MaxBytes int
	// LargeBytes is further room for large records, which have more than half of MaxBytes. Otherwise the next small
	// message would displace one before every node has fetched it.
	LargeBytes int

	records []Record // oldest first
	bytes   int
	large   int    // the part of bytes that is in large records
	floor   uint64 // the ring has all messages after this index
	through uint64 // the applied index
	child   uint32 // see Page.Child
}

// Resume notes that the replica goes on at an index. Unless the ring has come just so far, it lacks all messages up to there.
func (r *Ring) Resume(index uint64) {
	if index != r.through {
		*r = Ring{MaxBytes: r.MaxBytes, LargeBytes: r.LargeBytes, floor: index, through: index}
	}
}

// Add notes that the log was applied up to through. records are those that have published since the last call.
func (r *Ring) Add(through uint64, records []Record) {
	r.through = through
	r.records = append(r.records, records...)
	for _, rec := range records {
		r.bytes += rec.memory()
		r.large += r.largeMemory(rec)
	}
	for r.bytes > r.MaxBytes+min(r.large, r.LargeBytes) && len(r.records) > 1 {
		r.dropOldest()
	}
}

// End notes that the log has ended with a split into child and child + 1.
func (r *Ring) End(child uint32) { r.child = child }

// Ended reports whether End was called.
func (r *Ring) Ended() bool { return r.child != 0 }

// Expire drops the records that were added before a time.
func (r *Ring) Expire(beforeNS int64) {
	for len(r.records) > 0 && r.records[0].AddedNS < beforeNS {
		r.dropOldest()
	}
}

// ExpireLarge drops the large records that were added before a time. The records before them go too, because
// a reader that needs those would miss the large one.
func (r *Ring) ExpireLarge(beforeNS int64) {
	for r.large > 0 {
		i := slices.IndexFunc(r.records, func(rec Record) bool { return r.largeMemory(rec) > 0 })
		if r.records[i].AddedNS >= beforeNS {
			return
		}
		for range i + 1 {
			r.dropOldest()
		}
	}
}

// largeMemory returns the memory of a large record, and zero for another.
func (r *Ring) largeMemory(rec Record) int {
	if rec.memory() > r.MaxBytes/2 {
		return rec.memory()
	}
	return 0
}

func (r *Ring) dropOldest() {
	r.large -= r.largeMemory(r.records[0])
	r.floor, r.bytes = r.records[0].Index, r.bytes-r.records[0].memory()
	r.records[0] = Record{}
	if r.records = r.records[1:]; len(r.records) == 0 {
		r.records = nil
	}
}

// Bytes returns the memory of the messages.
func (r *Ring) Bytes() int { return r.bytes }

// HasNews reports whether the page after an index has messages, is lost, or is the last.
func (r *Ring) HasNews(after uint64) bool {
	return r.Ended() || after < r.floor || len(r.records) > 0 && r.records[len(r.records)-1].Index > after
}

// Page returns the encoded page with the first messages after an index, which may be Now.
func (r *Ring) Page(after uint64) []byte {
	if after == Now {
		after = r.through
	}
	if after < r.floor {
		return Page{Lost: true}.appendTo(nil)
	}
	rest := r.records[sort.Search(len(r.records), func(i int) bool { return r.records[i].Index > after }):]
	n, size := 0, 0
	for ; n < len(rest) && size < pageBytes; n++ {
		size += len(rest[n].Messages)
	}
	p := Page{Through: max(after, r.through), Child: r.child} // a new leader may have applied less than the last one
	if n < len(rest) {
		p = Page{Through: rest[n-1].Index}
	}
	b := p.appendTo(make([]byte, 0, headerSize+size))
	for _, rec := range rest[:n] {
		b = append(b, rec.Messages...)
	}
	return b
}
