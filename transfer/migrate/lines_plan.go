package migrate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
)

// A stream arrives without the DEAD-LETTER of its groups. An import sets these links when all keys are loaded, because an entry may be
// spent by now, and the stream of letters from the file would replace the one that has its letter. A refusal at that point would leave
// a replaced stream without its link. So the import asks the target beforehand, with commands that cannot succeed: XGROUP CFGSET for
// a group that does not exist, and XPART RESTORE without drafts.

// loadPlan has the streams of a file that depend on other keys.
type loadPlan struct {
	partitioned map[string]*plannedStream
	unloaded    map[uint16]int // the number of partitioned streams in each slot that have no drafts yet
	links       map[string]*streamLinks
	inPieces    string // a large stream that needs pieces; empty: there is none
}

// plannedStream is a partitioned stream of a file.
type plannedStream struct {
	layout  partition.Layout
	probe   []byte // its definition, with drafts that do not exist
	oldFrom string // the stream of the file whose old value sends its letters to this name, if there is one
}

// streamLinks are the groups of one stream that have DEAD-LETTER.
type streamLinks struct {
	groups, letters []string
	sent            atomic.Bool // the stream has arrived, or its reply was lost
}

// add notes the stream k, unless it has expired.
func (p *loadPlan) add(k *fileKey) {
	if p.links == nil {
		*p = loadPlan{map[string]*plannedStream{}, map[uint16]int{}, map[string]*streamLinks{}, ""}
	}
	if k.ExpireAtMS != 0 && k.ExpireAtMS < time.Now().UnixMilli() {
		return
	}
	key := string(k.Name)
	if k.large && k.partitioning == nil && needsPieces(k.Stream) {
		p.inPieces = key
	}
	if k.partitioning != nil {
		p.partitioned[key] = &plannedStream{layout: k.partitioning.Layout, probe: k.partitioning.Definition(k.Stream, "", make([]uint64, len(k.partitions)))}
		p.unloaded[kv.Slot(k.Name)]++
	}
	for i, g := range k.Stream.Groups {
		if to := protocol.RetryOf(&k.Stream.Groups[i]).Options["dead-letter"]; to != "" {
			links := cmp.Or(p.links[key], new(streamLinks))
			links.groups, links.letters, p.links[key] = append(links.groups, string(g.Name)), append(links.letters, to), links
		}
	}
}

// checkPlan returns the refusal that the target would have for a partitioned stream or a link. It changes nothing.
func (l *linesLoader) checkPlan() error {
	if l.plan.inPieces != "" {
		if err := l.checkTakesPieces(l.plan.inPieces); err != nil {
			return err
		}
	}
	replacedSource := make(map[string]bool) // the streams of letters whose source in the target is about to be replaced
	names := slices.Sorted(maps.Keys(l.plan.partitioned))
	for _, key := range names {
		if err := l.checkTakesPartitions([]byte(key)); err != nil {
			return err
		}
		old, err := readSettings(l.target, key)
		if err != nil {
			return keyError(key, err)
		}
		for _, g := range old.groups {
			to := field(g, "dead-letter")
			if replacedSource[to] = true; l.plan.partitioned[to] != nil {
				l.plan.partitioned[to].oldFrom = key
			}
		}
	}
	for _, key := range names {
		if err := l.probeRestore(key, l.plan.partitioned[key].probe); err != nil && (!takesLetters(err) || !replacedSource[key]) {
			return keyError(key, err)
		}
	}
	return l.eachLink(func(key string, links *streamLinks, i int) error {
		to := links.letters[i]
		if slices.Index(links.letters, to) < i {
			return nil
		}
		if err := l.checkLink(key, to, replacedSource[to]); err != nil {
			return keyError(key, fmt.Errorf("%w (its DEAD-LETTER is %v)", err, admin.Text(to)))
		}
		return nil
	})
}

// eachLink calls visit with each link, several at a time. It goes on after an error, and returns the first.
func (l *linesLoader) eachLink(visit func(key string, links *streamLinks, i int) error) error {
	var g errgroup.Group
	g.SetLimit(connections)
	for key, links := range l.plan.links {
		for i := range links.groups {
			g.Go(func() error { return visit(key, links, i) })
		}
	}
	return g.Wait()
}

// probe sends a command that cannot succeed, and returns its refusal unless that is one of the expected.
func (im *Import) probe(words []string, expected ...string) error {
	return im.target.with(func(c *admin.Conn) error {
		if _, err := c.Do(words...); !admin.Refused(err, expected...) {
			return err
		}
		return nil
	})
}

// probeRestore returns the refusal that a definition would get if its drafts were there.
func (im *Import) probeRestore(key string, definition []byte) error {
	return im.probe([]string{"XPART", "RESTORE", key, string(definition), "REPLACE"}, "ERR the draft of a partition is missing")
}

// takesLetters reports whether XPART RESTORE was refused because other partitions would part the old value from its source.
func takesLetters(err error) bool {
	return admin.Refused(err, "ERR this stream takes the dead letters")
}

var (
	errPartitionedLetters error = admin.Refusal("BUSYKEY DEAD-LETTER names a partitioned stream that does not belong to this stream")
	errUnfitLetters             = errors.New("its dead letters are no stream with the same partitions: import both streams from one export, or delete the letters")
	errOthersLetters            = errors.New("its stream of dead letters takes those of another stream")
)

// checkLink returns the refusal that the new value of key would get for DEAD-LETTER to.
func (l *linesLoader) checkLink(key, to string, replacedSource bool) error {
	if err := l.probe([]string{"XGROUP", "CFGSET", key, "millrace-import:" + l.id, "DEAD-LETTER", to}, "ERR", "NOGROUP", "WRONGTYPE", "BUSYKEY"); err != nil {
		return err
	}
	source, planned := l.plan.partitioned[key], l.plan.partitioned[to]
	if source == nil {
		old, err := readSettings(l.target, to)
		if planned != nil || old.partitioned() {
			return errPartitionedLetters
		}
		if admin.Refused(err, "NOPERM") { // the link needs no right to XINFO
			return nil
		}
		return err
	}
	want := partition.Layout{Name: []byte(to), Field: source.layout.Field, Salts: source.layout.Salts}
	if planned != nil && (!bytes.Equal(planned.layout.Field, want.Field) || !slices.Equal(planned.layout.Salts, want.Salts)) {
		return errUnfitLetters
	}
	if planned != nil && source.layout.HasOrigin() && !planned.layout.HasOrigin() {
		return errUnfitLetters
	}
	exists, err := l.target.do("EXISTS", to)
	if err == nil && exists.Int == 0 { // DEAD-LETTER creates it, if the names of its partitions are free
		return l.probeRestore(to, emptyDefinition(want))
	}
	if err == nil && planned == nil {
		err = l.checkPartitionsOf(&want, source.layout.HasOrigin())
	}
	if err != nil || replacedSource {
		return err
	}
	// Only a RESTORE with another field tells whether the stream has a source.
	want.Field = []byte(l.id)
	if err = l.probeRestore(to, emptyDefinition(want)); takesLetters(err) {
		return errOthersLetters
	}
	return err
}

// emptyDefinition returns the definition of a stream that has only a layout.
func emptyDefinition(l partition.Layout) []byte {
	empty := protocol.Partition{Key: &rdb.Key{Stream: &rdb.Stream{}}}
	p := protocol.Partitioning{Layout: l, Partitions: slices.Repeat([]protocol.Partition{empty}, l.Len())}
	return p.Definition(empty.Stream, "", make([]uint64, l.Len()))
}

// checkPartitionsOf returns an error unless the target has a stream of letters with the name, the field and the salts of want,
// and with an origin if it needs one.
func (im *Import) checkPartitionsOf(want *partition.Layout, needsOrigin bool) error {
	about, err := im.target.do("XPART", "INFO", string(want.Name))
	if err == nil && needsOrigin && admin.Field(about, "origin").IsNull() {
		return errUnfitLetters
	}
	if err != nil && !admin.Refused(err, "ERR not a partitioned stream") {
		return err
	}
	rows := admin.Field(about, "partitions").Elems
	same := field(about, "field") == string(want.Field) && len(rows) == want.Len()
	for p := 0; same && p < len(rows); p++ {
		same = field(rows[p], "name") == string(want.NameOf(p))
	}
	if !same {
		return errUnfitLetters
	}
	return nil
}

// noteSent notes that a key is to get its links. Several goroutines may call it.
func (l *linesLoader) noteSent(key string) {
	if links := l.plan.links[key]; links != nil && !l.DryRun {
		links.sent.Store(true)
	}
}

// linkGrace is the time that an interrupted import has for its links.
const linkGrace = 10 * time.Second

// setDeadLetters sets the links of the streams that were sent, also after a failure or an interruption.
func (l *linesLoader) setDeadLetters() error {
	ctx, cancel := context.WithCancel(context.WithoutCancel(l.target.ctx))
	defer cancel()
	defer context.AfterFunc(l.target.ctx, func() { time.AfterFunc(linkGrace, cancel) })()
	target := newPool(ctx, l.Target)
	var away atomic.Bool // the target has not answered for admin.RetryTimeout, so the other links do not wait for it again
	return l.eachLink(func(key string, links *streamLinks, i int) error {
		if !links.sent.Load() {
			return nil
		}
		send := target.with
		if away.Load() {
			send = target.try
		}
		err := send(func(c *admin.Conn) error {
			_, err := c.Do("XGROUP", "CFGSET", key, links.groups[i], "DEAD-LETTER", links.letters[i])
			return err
		})
		if err == nil || vanished(err) { // the stream has expired
			return nil
		}
		away.CompareAndSwap(false, admin.Passing(err))
		l.Log.Warn("a group was loaded without its DEAD-LETTER", "key", admin.Text(key), "group", admin.Text(links.groups[i]), "dead_letter", admin.Text(links.letters[i]))
		return keyError(key, fmt.Errorf("it was loaded, but its group %v lacks DEAD-LETTER: %w", admin.Text(links.groups[i]), err))
	})
}
