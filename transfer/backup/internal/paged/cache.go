package paged

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"sort"

	"millrace/internal/kv"
)

// A Request asks for the records at one end of [Lo, Hi).
type Request struct {
	Lo, Hi   []byte
	Backward bool // the end is Hi
	Bytes    int  // advice on how much to fetch
}

// A Source returns pages in the order of their keys. One of them covers the end that was asked for. They may reach beyond the request.
type Source func(Request) ([]*Page, error)

const (
	// A fetch asks for twice the bytes that reads have used, less those that were fetched before, within these bounds.
	// So a scan gets large pages, and scattered reads get small ones.
	minFetch, maxFetch = 16 << 10, 512 << 10
	// pageCost is what a page counts besides its records. It bounds the number of pages.
	pageCost = 4 << 10
)

// Cache reads the keys of all slots from a Source.
type Cache struct {
	source   Source
	maxBytes int
	pages    []*Page // sorted and disjoint
	bytes    int     // of pages
	clock    uint64
	credit   int
}

// NewCache returns a cache that holds about maxBytes, besides the page of each open iterator.
func NewCache(source Source, maxBytes int) *Cache { return &Cache{source: source, maxBytes: maxBytes} }

func costOf(p *Page) int { return len(p.piece) + 4*cap(p.offsets) + pageCost }

// find returns the index of the page with key, or backward of the page with the keys just below it. Without
// such a page, it is the place for one.
func (c *Cache) find(key []byte, backward bool) (i int, found bool) {
	beyond := func(bound []byte) bool {
		order := bytes.Compare(bound, key)
		return order > 0 || backward && order == 0
	}
	i = sort.Search(len(c.pages), func(i int) bool { return beyond(c.pages[i].Hi) })
	return i, i < len(c.pages) && !beyond(c.pages[i].Lo)
}

// page returns the page that find looks for, and fetches it if necessary.
func (c *Cache) page(key []byte, backward bool) (*Page, error) {
	c.clock++
	i, found := c.find(key, backward)
	if !found {
		c.evict()
		if err := c.fetch(key, backward); err != nil {
			return nil, err
		}
		if i, found = c.find(key, backward); !found {
			return nil, errors.New("the source of the state has answered with other keys")
		}
	}
	c.pages[i].usedAt = c.clock
	return c.pages[i], nil
}

// fetch adds pages to the gap around key.
func (c *Cache) fetch(key []byte, backward bool) error {
	i, _ := c.find(key, backward)
	lo, hi := kv.SlotBounds(0, kv.Slots-1)
	if i > 0 {
		lo = c.pages[i-1].Hi
	}
	if i < len(c.pages) {
		hi = c.pages[i].Lo
	}
	r := Request{Lo: key, Hi: hi, Bytes: min(max(c.credit, minFetch), maxFetch)}
	if backward {
		r.Lo, r.Hi, r.Backward = lo, key, true
	}
	pages, err := c.source(r)
	if err != nil {
		return err
	}
	pages = slices.DeleteFunc(pages, func(p *Page) bool { return !p.clip(lo, hi) })
	for _, p := range pages {
		p.usedAt, c.bytes, c.credit = c.clock, c.bytes+costOf(p), max(c.credit-len(p.piece), 0)
	}
	c.pages = slices.Insert(c.pages, i, pages...)
	return nil
}

// evict drops the pages that were used longest ago from a full cache, until a quarter of it is free.
func (c *Cache) evict() {
	if c.bytes <= c.maxBytes {
		return
	}
	for _, p := range slices.SortedFunc(slices.Values(c.pages), func(a, b *Page) int { return cmp.Compare(a.usedAt, b.usedAt) }) {
		if c.bytes <= c.maxBytes/4*3 {
			break
		}
		p.usedAt, c.bytes = 0, c.bytes-costOf(p)
	}
	c.pages = slices.DeleteFunc(c.pages, func(p *Page) bool { return p.usedAt == 0 })
}

func (c *Cache) get(key []byte) ([]byte, bool, error) {
	it := cacheIter{cache: c, lo: key, hi: Successor(key)}
	if !it.seekGE(key) {
		return nil, false, it.err
	}
	return append([]byte{}, it.value...), true, nil
}

// cacheIter walks the keys of a Cache in [lo, hi). key is nil unless it is at a record.
type cacheIter struct {
	cache      *Cache
	lo, hi     []byte
	page       *Page
	index      int
	key, value []byte
	err        error
}

func (it *cacheIter) seekGE(key []byte) bool {
	it.key = nil
	for key = maxKey(key, it.lo); it.err == nil && bytes.Compare(key, it.hi) < 0; key = it.page.Hi {
		if it.page, it.err = it.cache.page(key, false); it.err != nil {
			break
		}
		if i := it.page.search(key); i < it.page.Len() {
			return it.moveTo(i)
		}
	}
	return false
}

func (it *cacheIter) seekLT(key []byte) bool {
	it.key = nil
	for key = minKey(key, it.hi); it.err == nil && bytes.Compare(key, it.lo) > 0; key = it.page.Lo {
		if it.page, it.err = it.cache.page(key, true); it.err != nil {
			break
		}
		if i := it.page.search(key); i > 0 {
			return it.moveTo(i - 1)
		}
	}
	return false
}

func (it *cacheIter) next() bool {
	if it.index+1 < it.page.Len() {
		return it.moveTo(it.index + 1)
	}
	return it.seekGE(it.page.Hi)
}

func (it *cacheIter) moveTo(index int) bool {
	it.index = index
	it.key, it.value = it.page.Record(index)
	if bytes.Compare(it.key, it.lo) < 0 || bytes.Compare(it.key, it.hi) >= 0 {
		it.key = nil
		return false
	}
	it.cache.credit = min(it.cache.credit+2*(len(it.key)+len(it.value)), 2*maxFetch)
	return true
}
