package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"millrace/internal/kv"
	"millrace/internal/objstore"
)

const (
	// spanBytes is the size of a new span. A later backup keeps its ends, until it has twice or less than a quarter of that size.
	spanBytes = 4 << 20
	// spanWriters is the number of spans that are written at once.
	spanWriters = 4
	// maxWaste is how many times larger a layer may be than the part of it that the last backup needs. Beyond
	// that, the next backup stores this part again, so that a prune can delete the layer.
	maxWaste = 3
)

// earlierSpans are the spans of the last backup, in the order of their keys.
type earlierSpans struct {
	spans  []Span
	byMark map[string]int
	used   map[string]int64 // the bytes of each data file that they need
	cursor int              // the last span that around has returned
}

func newEarlierSpans(m *Manifest) *earlierSpans {
	e := &earlierSpans{byMark: make(map[string]int), used: make(map[string]int64)}
	shards := slices.SortedFunc(maps.Values(m.Spans), func(a, b []Span) int { return cmp.Compare(a[0].Start, b[0].Start) })
	e.spans = slices.Concat(shards...)
	for i, s := range e.spans {
		e.byMark[s.Mark] = i
		for _, l := range s.Layers {
			e.used[l.Data.File] += l.Used
		}
	}
	return e
}

// A border is the first key of a span, as a manifest may tell it.
type border struct{ position, mark string }

// around returns the earlier spans that probably have the keys between two borders. Calls come in the order of the keys.
// A wrong guess only costs room.
func (e *earlierSpans) around(start, end border) []Span {
	n := len(e.spans)
	if n == 0 {
		return nil
	}
	first, found := e.byMark[start.mark]
	last := first
	if !found {
		first, last = max(e.cursor-1, 0), e.cursor
		for first+1 < n && e.spans[first+1].Start < start.position {
			first++
		}
	}
	if next, found := e.byMark[end.mark]; found {
		last = next - 1
	} else {
		for last+1 < n && e.spans[last+1].Start < end.position {
			last++
		}
		if last+1 < n && e.spans[last+1].Start == end.position { // within a section, only marks tell the order
			last++
		}
	}
	e.cursor = max(first, last)
	all := e.spans[first : e.cursor+1]
	if len(all) > 4 { // most keys of those in the middle are gone
		return slices.Concat(all[:2], all[len(all)-2:])
	}
	return all
}

// layerWriter writes the state of a backup as spans.
type layerWriter struct {
	*run
	key      *hashKey
	earlier  *earlierSpans
	have     map[string]objstore.File // the files that were there at the start, without the cold ones
	newBytes atomic.Int64

	mu      sync.Mutex
	written map[string]bool // the files that this run has written or is writing; guarded by mu
}

// copySpans is copyState for a repository with layers.
func (b *run) copySpans(ctx context.Context) error {
	have, _, err := b.listByClass(ctx, layersDir) // a cold file is written again, even if it is thawed for some days
	if err != nil {
		return err
	}
	last := new(Manifest)
	if n := len(b.earlier); n > 0 {
		if last, err = b.manifest(ctx, b.earlier[n-1].ID); err != nil {
			return err
		}
	}
	secrets, err := b.cluster.secrets(ctx)
	if err != nil {
		return err
	}
	w := &layerWriter{run: b, key: hashKeyOf(last.HashKeys, secrets), earlier: newEarlierSpans(last), have: have, written: make(map[string]bool)}
	var shared []Piece
	for _, p := range last.pieces() {
		if listed, ok := have[p.File]; ok {
			b.damage.note(p, p.checkSize(listed))
			shared = append(shared, p)
		}
	}
	if err := b.checkFiles(ctx, shared, b.periodSince(b.lastBackup(), have)); err != nil {
		return err
	}
	writing, ctx := errgroup.WithContext(ctx)
	writing.SetLimit(spanWriters)
	spans := make(map[uint32][]*Span)
	for _, v := range b.views {
		err := w.eachSpan(ctx, v, func(pieces []viewPiece, end []byte) {
			s := w.newSpan(pieces)
			spans[v.shard] = append(spans[v.shard], s)
			around := w.earlier.around(border{s.Start, s.Mark}, w.borderAt(end))
			writing.Go(func() error { return w.write(ctx, v, s, pieces, around) })
		})
		if err != nil {
			return cmp.Or(writing.Wait(), err) // a failed write has ended ctx, and is the cause
		}
	}
	err = writing.Wait()
	b.m.Spans, b.m.HashKeys, b.m.NewBytes = make(map[uint32][]Span), w.key.seal(secrets), w.newBytes.Load()
	for shard, list := range spans {
		for _, s := range list {
			b.m.Spans[shard] = append(b.m.Spans[shard], *s)
		}
	}
	return err
}

func (w *layerWriter) borderAt(key []byte) border {
	mark := w.key.sum(key)
	return border{positionOf(key), hex.EncodeToString(mark[:8])}
}

// eachSpan divides the pieces of v into spans. end is the key after a span.
func (w *layerWriter) eachSpan(ctx context.Context, v view, use func(pieces []viewPiece, end []byte)) error {
	var open []viewPiece
	size := int64(0)
	err := w.eachViewPiece(ctx, v, func(p viewPiece) {
		from := []byte(p.from)
		if _, wasBorder := w.earlier.byMark[w.borderAt(from).mark]; wasBorder && size >= spanBytes/4 {
			use(open, from)
			open, size = nil, 0
		}
		open, size = append(open, p), size+p.Bytes
		for size >= 2*spanBytes && len(open) > 1 {
			n := 0
			for first := int64(0); first < spanBytes && n < len(open)-1; n++ {
				first, size = first+open[n].Bytes, size-open[n].Bytes
			}
			use(open[:n], []byte(open[n].from))
			open = open[n:]
		}
	})
	if err == nil {
		_, end := kv.SlotBounds(v.first, v.last)
		use(open, end)
	}
	return err
}

// newSpan returns a span without its layers.
func (w *layerWriter) newSpan(pieces []viewPiece) *Span {
	start := w.borderAt([]byte(pieces[0].from))
	s := &Span{Start: start.position, Mark: start.mark}
	var names []byte
	for _, p := range pieces {
		names, s.Bytes = append(names, p.File...), s.Bytes+p.Bytes
	}
	s.Sum = sumOf(names)
	return s
}

// unfit reports whether a layer must not be shared, because it lacks a sound file or is mostly waste.
func (w *layerWriter) unfit(l Layer) bool {
	lacksFile := slices.ContainsFunc(l.files(), func(f Piece) bool { return !w.has(f) })
	return lacksFile || w.earlier.used[l.Data.File]*maxWaste < l.Data.Bytes-saltBytes
}

// has reports whether f was there at the start with its size, and is not known to be damaged.
func (w *layerWriter) has(f Piece) bool {
	listed, ok := w.have[f.File]
	return ok && listed.Bytes == f.Stored && !w.damage.has(f)
}

// write gives s its layers, and stores the new one if it needs one.
func (w *layerWriter) write(ctx context.Context, v view, s *Span, pieces []viewPiece, around []Span) error {
	for _, e := range around {
		if e.Sum != s.Sum {
			continue
		}
		if _, _, err := w.readTables(ctx, []Span{e}); err != nil { // a damaged table makes its layer unfit
			return err
		}
		if !slices.ContainsFunc(e.Layers, w.unfit) {
			s.Layers = e.Layers
			return nil
		}
	}
	bases, recipes, err := w.readTables(ctx, around)
	if err != nil {
		return err
	}
	contents := make([][]byte, len(pieces)) // of those that were read
	for {
		c := newCutter(w.key, bases)
		for i, p := range pieces {
			if e, ok := recipes[path.Base(p.File)]; ok && c.addKnown(e.recipe, e.layers) {
				continue
			}
			if contents[i] == nil {
				if contents[i], err = w.cluster.read(ctx, v, p.from); err != nil {
					return err
				}
			}
			sum := sha256.Sum256(contents[i])
			if hex.EncodeToString(sum[:]) != path.Base(p.File) {
				return fmt.Errorf("a piece of shard %d has changed on its way from the node", v.shard)
			}
			if err := c.add(sum, contents[i]); err != nil {
				return err
			}
		}
		if bases = c.usedBases(); len(bases) < maxLayers {
			return w.putLayer(ctx, s, c, bases)
		}
		bases = withoutSmallest(bases)
	}
}

// An earlierRecipe is a recipe with the layers that its extents count.
type earlierRecipe struct {
	recipe
	layers []Layer
}

// readTables returns the fit layers of some spans, and the recipes of their pieces by sum. It notes a damaged table, and leaves its layer out.
func (w *layerWriter) readTables(ctx context.Context, spans []Span) (bases []base, recipes map[string]earlierRecipe, err error) {
	var layers []Layer
	for _, s := range spans {
		for i, l := range s.Layers {
			listed := slices.ContainsFunc(layers, func(other Layer) bool { return other.Table == l.Table })
			if !listed && w.has(l.Table) && (i == 0 || !w.unfit(l)) {
				layers = append(layers, l)
			}
		}
	}
	tables := make([]*table, len(layers))
	reading, ctx := errgroup.WithContext(ctx)
	reading.SetLimit(transfers)
	for i, l := range layers {
		reading.Go(func() error {
			content, err := w.getPiece(ctx, l.Table)
			if errors.Is(err, ErrDamaged) {
				w.damage.note(l.Table, err)
				return nil
			} else if err != nil {
				return err
			}
			tables[i], err = decodeTable(content)
			return err
		})
	}
	if err := reading.Wait(); err != nil {
		return nil, nil, err
	}
	recipes = make(map[string]earlierRecipe)
	for i, l := range layers {
		if tables[i] == nil {
			continue
		}
		if !w.unfit(l) {
			bases = append(bases, base{l, tables[i].chunks})
		}
		if own := slices.IndexFunc(spans, func(s Span) bool { return s.Layers[0].Table == l.Table }); own >= 0 {
			for _, r := range tables[i].pieces {
				recipes[hex.EncodeToString(r.sum[:])] = earlierRecipe{r, spans[own].Layers}
			}
		}
	}
	return bases, recipes, nil
}

// putLayer writes the new layer of s.
func (w *layerWriter) putLayer(ctx context.Context, s *Span, c *cutter, bases []base) error {
	own := Layer{Used: int64(c.used[0]), Table: Piece{Plain: true}}
	writing, ctx := errgroup.WithContext(ctx)
	writing.Go(func() error {
		isNew, err := w.putFile(ctx, &own.Data, c.data)
		if isNew {
			w.newBytes.Add(own.Used)
		}
		return err
	})
	writing.Go(func() error {
		_, err := w.putFile(ctx, &own.Names, c.names)
		return err
	})
	writing.Go(func() error {
		_, err := w.putFile(ctx, &own.Table, c.table.encode())
		return err
	})
	err := writing.Wait()
	s.Layers = []Layer{own}
	for _, b := range bases {
		s.Layers = append(s.Layers, b.Layer)
	}
	return err
}

// putFile fills in f, and writes its file unless the repository has it or another span writes it. A table that is
// there already is written all the same, because that costs no more than to check it.
func (w *layerWriter) putFile(ctx context.Context, f *Piece, content []byte) (isNew bool, err error) {
	isTable := f.Plain
	*f = pieceIn(layersDir, sumOf(content), int64(len(content)))
	f.Plain = isTable
	file, err := w.encode(f, content)
	if err != nil {
		return false, err
	}
	shared := !isTable && w.has(*f)
	if shared { // it may be from an interrupted backup, or have been left out of the last one for its damage
		if shared, err = w.isSound(ctx, *f); err != nil {
			return false, err
		}
	}
	if shared || !w.claim(*f) {
		return false, nil
	}
	return true, w.store.Put(ctx, f.File, file)
}

// claim returns true for the first span that asks for f. The others need not wait for it, because its failure fails the backup.
func (w *layerWriter) claim(f Piece) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	first := !w.written[f.File]
	w.written[f.File] = true
	return first
}
