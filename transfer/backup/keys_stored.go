package backup

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"sort"

	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/transfer/backup/internal/paged"
)

// maxReads is how often a part is read from the repository. Then it is kept in TMPDIR, because reads that jump
// between more parts than fit in memory would read it without end.
const maxReads = 3

// storedShard is a shardSource that reads a backup. Its parts are the spans, or else the whole pieces.
type storedShard struct {
	repository *Repository
	spans      []Span
	pieces     []Piece
	shard      uint32
	dir        string // for the copies of parts
	parts      []part
	last       int // the part that fetch has last returned
	onRead     func(bytes int64)
	scattered  *bool // the reads are known to jump about, so that a part is kept at its first read
}

// A part has what its reads have shown.
type part struct {
	first, last []byte // keys
	reads       int
	kept        *keptPart // nil while it is read from the repository
}

// isOutside reports whether p is known to have no key of a request, which then asks for the gap between two parts.
func (p *part) isOutside(r paged.Request) bool {
	return p.first != nil && (bytes.Compare(p.first, r.Hi) >= 0 || bytes.Compare(p.last, r.Lo) < 0)
}

// read returns the pages of a part. The last one ends just after its last key.
func (s *storedShard) read(ctx context.Context, i int) (pages []*paged.Page, err error) {
	var pieces [][]byte
	take := func(piece []byte) error {
		pieces = append(pieces, piece)
		s.onRead(int64(len(piece)))
		return nil
	}
	if s.spans != nil {
		err = s.repository.eachSpanPiece(ctx, s.spans[i:i+1], take)
	} else {
		err = s.repository.eachContent(ctx, s.pieces[i:i+1], take)
	}
	if err != nil {
		return nil, err
	}
	for _, piece := range pieces {
		page, err := paged.NewPage(piece)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
		}
		if page.Len() == 0 {
			continue
		}
		last, _ := page.Record(page.Len() - 1)
		page.Lo, _ = page.Record(0)
		page.Hi = paged.Successor(last)
		if n := len(pages); n > 0 {
			pages[n-1].Hi = page.Lo
		}
		pages = append(pages, page)
		s.parts[i].first, s.parts[i].last = bytes.Clone(pages[0].Lo), bytes.Clone(last)
	}
	if len(pages) == 0 {
		return nil, fmt.Errorf("%w: a piece of the state is empty", ErrDamaged)
	}
	if s.parts[i].reads++; s.parts[i].reads == maxReads || *s.scattered {
		s.parts[i].kept, err = keepPart(filepath.Join(s.dir, fmt.Sprintf("part-%d-%d", s.shard, i)), pieces, pages[len(pages)-1].Hi)
	}
	return pages, err
}

// around returns the parts [from, to) that may have keys from lo up to and including hi, as far as the manifest tells.
func (s *storedShard) around(lo, hi []byte) (from, to int) {
	if s.spans == nil {
		return 0, len(s.parts)
	}
	first, last := positionOf(lo), positionOf(hi)
	from = sort.Search(len(s.spans), func(i int) bool { return s.spans[i].Start >= first })
	to = sort.Search(len(s.spans), func(i int) bool { return s.spans[i].Start > last })
	return max(from-1, 0), max(to, 1)
}

// fetch returns the first part with a key from r.Lo on, or backward the last one with a key below r.Hi. It is a binary search, which
// begins with the parts that a scan would want. Only a read tells the keys of a part.
func (s *storedShard) fetch(ctx context.Context, r paged.Request) ([]*paged.Page, error) {
	key, step := r.Lo, 1
	if r.Backward {
		key, step = r.Hi, -1
	}
	var pages []*paged.Page // of the part at
	at := -1
	from, to := s.around(key, key)
	for guesses := []int{s.last, s.last + step}; from < to; {
		i := (from + to) / 2
		if len(guesses) > 0 {
			if i, guesses = guesses[0], guesses[1:]; i < from || i >= to {
				continue
			}
		}
		p := &s.parts[i]
		if p.first == nil {
			var err error
			if pages, err = s.read(ctx, i); err != nil {
				return nil, err
			}
			at = i
		}
		toFirst, toLast := bytes.Compare(key, p.first), bytes.Compare(key, p.last)
		switch {
		case toFirst < 0, toFirst == 0 && r.Backward:
			to = i
		case toLast > 0:
			from = i + 1
		case r.Backward:
			from, to = i+1, i+1
		default:
			from, to = i, i
		}
	}
	if r.Backward {
		from--
	}
	if from < 0 || from >= len(s.parts) || s.parts[from].isOutside(r) {
		return []*paged.Page{{Lo: r.Lo, Hi: r.Hi}}, nil
	}
	s.last = from
	var err error
	if kept := s.parts[from].kept; kept != nil {
		pages, err = kept.read(key, r.Backward)
	} else if at != from {
		pages, err = s.read(ctx, from)
	}
	if err := cmp.Or(err, ctx.Err()); err != nil {
		return nil, err
	}
	first, last := pages[0], pages[len(pages)-1]
	if !r.Backward && bytes.Compare(key, first.Lo) < 0 {
		first.Lo = key
	}
	if r.Backward && bytes.Compare(key, last.Hi) > 0 {
		last.Hi = key
	}
	return pages, nil
}

// eachName reads the files with the names of the layers. Whole pieces have none, so it reads those that overlap the range.
func (s *storedShard) eachName(ctx context.Context, lo, hi []byte, visit func(name []byte)) error {
	if s.spans == nil {
		return s.eachNameOfPieces(ctx, lo, hi, visit)
	}
	from, to := s.around(lo, hi)
	var files []Piece
	for _, span := range s.spans[from:to] {
		for _, l := range span.Layers {
			files = append(files, l.Names)
		}
	}
	return s.repository.eachContent(ctx, distinct(files), func(names []byte) error {
		r := wire.Reader{Rest: names}
		for r.Take(saltBytes); len(r.Rest) > 0 && !r.Bad; {
			visit(r.Bytes())
		}
		if r.Bad {
			return errCutShort
		}
		return nil
	})
}

func (s *storedShard) eachNameOfPieces(ctx context.Context, lo, hi []byte, visit func(name []byte)) error {
	for bytes.Compare(lo, hi) < 0 {
		pages, err := s.fetch(ctx, paged.Request{Lo: lo, Hi: hi})
		if err != nil {
			return err
		}
		page := pages[0]
		eachNameIn(page, visit)
		lo = page.Hi
		if _, isHead := keyspace.ParseMetaKey(lo); !isHead && len(lo) > 2 {
			slot := uint16(lo[0])<<8 | uint16(lo[1])
			_, lo = kv.SlotBounds(slot, slot)
		}
	}
	return nil
}
