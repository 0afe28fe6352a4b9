package migrate

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/internal/kv"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
)

// builders is the number of large values that are loaded at once. Each has two batches under way, so more of them
// would fill the memtables of a node faster than it flushes them.
const builders = 8

// A draft is deleted by the cluster draftLife after its import has died. Its builder prolongs its life each draftRenewal.
const (
	draftLife    = time.Hour
	draftRenewal = time.Minute
)

// builder makes a value that is too large for RESTORE with ordinary commands. They form a sequence of their own, and
// one value always gives the same commands. So the load goes on in the middle of the value after an interruption.
//
// Only a file is sure to give the whole value. Any other value is made as a draft under another name, and replaces
// the old one when it is whole.
type builder struct {
	sequence
	key    string
	before int64 // steps that an earlier run has applied
	number int64 // of the latest step
	steps  []step
	bytes  int   // of steps
	err    error // the first one; nothing is sent after it
	// sending applies the batch before steps, so that the target works while the next one is made. It has at most one goroutine.
	sending errgroup.Group

	draft     bool      // key is the name of a draft
	renewedAt time.Time // when the life of the draft was prolonged; owned by sending
	dry       bool      // the steps are checked, and not sent

	holdsEmpty bool // holdPolicy has set DELETE-EMPTY OFF
}

// build replaces a key of the target with a large value, whose commands fill adds. After a refusal, no part of the new
// value is left. A stream gets the settings s, which must be none for a key of a file.
func (im *Import) build(k *rdb.Key, s settings, fill func(*builder)) error {
	if im.DryRun {
		return rehearseBuild(k, fill)
	}
	if err := im.checkReplaceable(string(k.Name)); err != nil {
		return keyError(string(k.Name), err)
	}
	im.building <- struct{}{}
	defer func() { <-im.building }()
	key := string(k.Name)
	b := &builder{key: key, draft: k.End.Offset == 0}
	b.sequence = sequence{
		target:   im.target,
		position: im.positionKey(kv.Slot(k.Name), fmt.Sprint(k.End.Offset)),
		report:   func(_ step, refusal error) error { return refusal },
	}
	if b.draft {
		b.position += rand.Text()
		b.key = b.position + ":draft"
	}
	b.before, b.err = b.done()
	b.add("DEL", b.key)
	if typeOf(k).hasSettings && b.before <= b.number { // otherwise an earlier run has gone beyond this
		b.flush()
		if b.wait(); b.err == nil {
			b.err = im.holdPolicy(b.key)
		}
	}
	if typeOf(k).hasSettings && b.err == nil {
		b.holdsEmpty, b.err = im.knowsDeleteEmpty(b.key)
	}
	if s.local != nil { // first, because the stream may be larger than the disks
		b.add(append([]string{"XCFGSET", b.key}, s.local...)...)
	}
	fill(b)
	b.finish(k, s)
	if admin.Refused(b.err, "ERR") || b.draft && !admin.Passing(b.err) {
		return cmp.Or(im.drop(b.position), im.drop(b.key), b.err)
	}
	return b.err
}

// finish gives the value its name, its settings and its deadline, and waits for the last batch.
func (b *builder) finish(k *rdb.Key, s settings) {
	key := string(k.Name)
	if b.draft {
		b.flush() // so that the rest is one transaction
		for _, words := range s.others(b.key) {
			b.add(words...)
		}
		b.add("PERSIST", b.key)
		b.add("RENAME", b.key, key)
	}
	if typeOf(k).hasSettings {
		limits := s.limits(key)
		if b.holdsEmpty && s.own(protocol.DeleteEmpty) == "DEFAULT" {
			limits = append(limits, protocol.DeleteEmpty, "DEFAULT")
		}
		b.add(limits...)
	}
	if k.ExpireAtMS != 0 {
		b.add("PEXPIREAT", key, fmt.Sprint(k.ExpireAtMS))
	}
	b.flush()
	b.wait()
}

func (b *builder) add(words ...string) { b.addStep(step{words: words}) }

func (b *builder) addStep(s step) {
	b.number++
	if b.number <= b.before {
		return
	}
	size := bytesOf(s.words)
	if len(b.steps) == batchCommands || b.bytes+size > batchBytes {
		b.flush()
	}
	s.number = b.number
	b.steps = append(b.steps, s)
	b.bytes += size
}

// flush waits for the batch before, and begins to apply steps.
func (b *builder) flush() {
	b.wait()
	if steps := b.steps; b.err == nil {
		b.sending.Go(func() error { return b.send(steps) })
	}
	b.steps, b.bytes = make([]step, 0, len(b.steps)), 0
}

// send applies steps, and keeps a draft alive.
func (b *builder) send(steps []step) error {
	if b.dry {
		return refusalOfSteps(steps)
	}
	if err := b.apply(steps); err != nil || !b.draft || time.Since(b.renewedAt) < draftRenewal {
		return err
	}
	exists, err := b.target.do("PEXPIRE", b.key, fmt.Sprint(draftLife.Milliseconds()))
	if exists.Int == 1 {
		b.renewedAt = time.Now()
	}
	return err
}

func (b *builder) wait() { b.err = cmp.Or(b.err, b.sending.Wait()) }

// value adds the commands that make the value of k.
func (b *builder) value(k *rdb.Key) { typeOf(k).build(b, &fileKey{Key: k, typ: typeOf(k)}) }
