package migrate

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/internal/format/database"
	"millrace/resp"
	"millrace/stream"
	"millrace/stream/rdb"
)

// Lines imports the JSON lines that Export has written. It changes nothing if a line is damaged. It is safe to repeat with Replace.
func (im *Import) Lines(path string) error {
	if err := cmp.Or(checkFirstLine(path), im.checkEmpty()); err != nil {
		return err
	}
	im.warnOfPolicies()
	l := &linesLoader{Import: im}
	l.restoring.SetLimit(connections)
	err := im.eachExported(path, loading, l.key)
	if err == nil {
		err = l.flush()
	}
	if err = cmp.Or(l.restoring.Wait(), err); err != nil {
		return err
	}
	return l.setDeadLetters()
}

// checkFirstLine refuses a file of another format, so that its user is not told to add --replace first.
func checkFirstLine(path string) error {
	data, err := openRegular(path)
	if err != nil {
		return err
	}
	defer data.Close()
	if _, err := newRecordReader(data).next(); errors.Is(err, errNoExport) {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// VerifyLines is Verify for the JSON lines that Export has written.
func (im *Import) VerifyLines(path string) error {
	return im.verifyEach(func(visit func(*fileKey) error) error { return im.eachExported(path, "comparing", visit) })
}

const loading = "loading"

// eachExported checks a whole export, and then calls visit with each key that matches. doing names that work in the progress.
func (im *Import) eachExported(path, doing string, visit func(*fileKey) error) error {
	data, err := openRegular(path)
	if err != nil {
		return err
	}
	defer data.Close()
	info, err := data.Stat()
	if err != nil {
		return err
	}
	f, lines, total := &exportFile{data: data, size: info.Size(), match: im.Match}, 0, int64(0)
	show := func(doing string, offset, of int64) error {
		if lines++; lines%256 == 0 {
			im.Progress("%s the file: %s of %s", doing, admin.Size(uint64(offset)), admin.Size(uint64(of)))
		}
		return im.target.ctx.Err()
	}
	last, err := f.check(func(offset int64) error {
		total = offset
		return show("checking", offset, f.size)
	})
	for db := database.Number(1); db < database.Count && err == nil; db++ {
		if f.databases[db] {
			err = im.checkStoredNames(db, doing == loading)
		}
	}
	if err != nil {
		return fmt.Errorf("%s: %w; nothing was changed", path, err)
	}
	im.warnOfEnd(last)
	look := func(_ *record, r *recordReader) error { return show(doing, r.offset, total) }
	return f.keys(look, func(k *fileKey) error {
		if !im.Match.has(string(k.Name)) {
			return nil
		}
		return visit(k)
	})
}

// warnOfEnd logs the signs of a file that was cut between two lines. They prove nothing, because XSETID or a trim can leave such a stream too.
func (im *Import) warnOfEnd(last *fileKey) {
	if last == nil {
		im.Log.Warn("the file has no keys")
		return
	}
	s := last.Stream
	if s != nil && s.Groups == nil && s.Length > 0 && last.lastEntry != s.Last && s.MaxDeleted != s.Last {
		im.Log.Warn("the file may be cut off: it ends with a stream that lacks its last entry", "key", admin.Text(last.Name), "line", last.last, "last_id", s.Last.String())
	}
}

// linesLoader loads the keys of an export. Small ones share a pipeline, and others are loaded one at a time.
type linesLoader struct {
	*Import
	batch     [][]string // RESTORE commands
	bytes     int        // of batch
	restoring errgroup.Group
	failed    atomic.Bool // restoring has an error
	// deadLetters are the commands that set DEAD-LETTER. They wait until all keys are loaded, because an entry may be
	// spent by now, and the stream of letters from the file would replace the one that has its letter.
	deadLetters [][]string
}

func (l *linesLoader) key(k *fileKey) error {
	key := string(k.Name)
	if k.ExpireAtMS != 0 && k.ExpireAtMS < time.Now().UnixMilli() {
		return l.load(&l.Tally, k.Key) // which counts it as expired
	}
	l.notePartitioned(k.Key)
	for i := 0; k.Stream != nil && i < len(k.Stream.Groups); i++ {
		g := &k.Stream.Groups[i]
		if to := stream.RetryOf(g).Options["dead-letter"]; to != "" {
			l.deadLetters = append(l.deadLetters, []string{"XGROUP", "CFGSET", key, string(g.Name), "DEAD-LETTER", to})
		}
	}
	if k.large {
		return l.loadLarge(k)
	}
	restore := []string{"RESTORE", key, fmt.Sprint(k.ExpireAtMS), string(k.payload()), "REPLACE", "ABSTTL"}
	size := bytesOf(restore)
	// RESTORE also bounds the records of a value, and the work for its filters. A tiny value reaches neither bound.
	if size > chunkBytes && k.kind != "string" && refusalOf(restore) != nil {
		k.large, k.Value = true, rdb.Value{Stream: k.Stream}
		return l.loadLarge(k)
	}
	if size > wholeBytes {
		return l.restore(&l.Tally, [][]string{restore})
	}
	if l.batch, l.bytes = append(l.batch, restore), l.bytes+size; len(l.batch) < taskKeys && l.bytes < taskBytes {
		return nil
	}
	return l.flush()
}

// flush begins to send the batch. It returns the error of an earlier one.
func (l *linesLoader) flush() error {
	if l.failed.Load() {
		return l.restoring.Wait()
	}
	batch := l.batch
	l.batch, l.bytes = nil, 0
	l.restoring.Go(func() error {
		err := l.restore(&l.Tally, batch)
		l.failed.CompareAndSwap(false, err != nil)
		return err
	})
	return nil
}

func (l *linesLoader) setDeadLetters() error {
	for _, words := range l.deadLetters {
		l.restoring.Go(func() error {
			if l.DryRun {
				return l.foreseeDeadLetter(words[2], words[5])
			}
			if _, err := l.target.do(words...); !vanished(err) { // otherwise the stream was left out, or has expired
				return keyError(words[2], err)
			}
			return nil
		})
	}
	return l.restoring.Wait()
}

// loadLarge builds a value with ordinary commands while it reads its lines again.
func (l *linesLoader) loadLarge(k *fileKey) error {
	key := string(k.Name)
	var rules settings
	if k.Stream != nil {
		if dropTickets(k.Stream) {
			if err := l.leaveOut(&l.Tally, "the idempotent IDs of the delayed entries of a large stream", key); err != nil {
				return err
			}
		}
		if len(k.Stream.Scheduled) > 0 {
			l.Add("large streams whose scheduled entries get new tickets", key)
		}
		if rewindOrdered(k.Stream) {
			l.Add(rewound, key)
		}
		rules = settingsOf(k.Stream)
	}
	l.Progress("loading %v", admin.Text(key))
	err := l.buildWith(k.Key, rules, func(b *builder) {
		b.exported(k, func(done int64) {
			l.Progress("loading %v: %s lines are done", admin.Text(key), admin.Number(done))
		})
		b.wait()
		b.err = cmp.Or(b.err, k.readErr)
	})
	return keyError(key, l.settle(&l.Tally, key, err))
}

// dropTickets removes the idempotent IDs that stand for delayed entries, and reports whether there were any.
func dropTickets(s *rdb.Stream) (dropped bool) {
	for i := 0; s.IDMP != nil && i < len(s.IDMP.Producers); i++ {
		p := &s.IDMP.Producers[i]
		before := len(p.IIDs)
		p.IIDs = slices.DeleteFunc(p.IIDs, func(iid rdb.IID) bool { return stream.IsTicket(s, iid.Entry) })
		dropped = dropped || len(p.IIDs) < before
	}
	return dropped
}

// settingsOf returns the retention and the fence of s, as XINFO would answer them.
func settingsOf(s *rdb.Stream) settings {
	options := stream.RetentionOf(s)
	var policy, own []resp.Value
	for _, name := range slices.Sorted(maps.Keys(options)) {
		own = append(own, resp.BulkString(name))
		policy = append(policy, resp.BulkString(name), resp.BulkString(options[name]))
	}
	if s.Fence != 0 {
		policy = append(policy, resp.BulkString("fence"), resp.Int(int64(s.Fence)))
	}
	return settings{policy: resp.Array(append(policy, resp.BulkString("own"), resp.Array(own...))...)}
}

// exported adds the commands for a large key of an export. It calls progress now and then with the number of entries or elements so far.
func (b *builder) exported(k *fileKey, progress func(done int64)) {
	var done int64
	switch k.kind {
	case "string":
		for piece := range slices.Chunk(k.String, batchBytes/2) {
			b.add("APPEND", b.key, string(piece))
		}
	case "element":
		b.list(k.Elements)
	case "stream":
		shown := *k.Key
		shown.Chunks = func(yield func(*rdb.Chunk) bool) {
			k.Chunks(func(c *rdb.Chunk) bool {
				done += int64(len(c.Entries))
				progress(done)
				return yield(c)
			})
		}
		b.stream(&shown)
		b.queue(k.Stream, uint64(time.Now().UnixMilli()))
	default:
		for name, value := range k.elements {
			switch k.kind {
			case "field":
				b.add("HSET", b.key, string(name), string(value))
			case setMember:
				b.add("SADD", b.key, string(name))
			default:
				b.add("ZADD", b.key, string(value), string(name))
			}
			if done++; done%pageRows == 0 {
				progress(done)
			}
			if b.err != nil {
				return
			}
		}
	}
}

// maxNackDelayMS is the longest DELAY that XNACK takes.
const maxNackDelayMS = 7 * 86_400_000

// queue adds the retry policies of a stream without DEAD-LETTER, and its scheduled entries. It releases the entries
// without an owner once more, which gives them their order and the rest of their pause.
func (b *builder) queue(s *rdb.Stream, nowMS uint64) {
	for i := range s.Groups {
		g := &s.Groups[i]
		retry := stream.RetryOf(g)
		o := retry.Options
		if delete(o, "dead-letter"); len(o) > 0 {
			b.add(append([]string{"XGROUP", "CFGSET", b.key, string(g.Name)}, o.Words()...)...)
		}
		for _, p := range releaseOrder(g) {
			words := []string{"XNACK", b.key, string(g.Name), "FAIL", "IDS", "1", p.ID.String(), "RETRYCOUNT", fmt.Sprint(p.Deliveries)}
			if o["ack-timeout"]+o["backoff"]+o["max-deliveries"] != "" {
				words = append(words, "DELAY", fmt.Sprint(min(max(retry.Turns[p.ID].AtMS, nowMS)-nowMS, maxNackDelayMS)))
			}
			b.add(words...)
		}
	}
	for _, e := range s.Scheduled {
		one, _ := stream.ScheduleOf(e.Record) // keyBuilder has made the record
		if one.RunsAfter(int64(nowMS)) {      // XSCHED SET refuses any other
			b.add(one.Command(b.key, e.Ticket.MS)...)
		}
	}
}

// compareElements returns a mismatch unless the target has the hash, set or sorted set k.
func (im *Import) compareElements(k *fileKey) error {
	count, read := "HLEN", "HGET"
	switch k.kind {
	case "member":
		count, read = "ZCARD", "ZSCORE"
	case setMember:
		count, read = "SCARD", "SISMEMBER"
	}
	n, err := im.target.do(count, string(k.Name))
	if err != nil {
		return err
	}
	same := n.Int == k.count
	var questions [][]string
	var values []string
	ask := func() {
		var replies []resp.Value
		if same && err == nil && questions != nil {
			replies, err = im.target.doAll(questions...)
			same = slices.EqualFunc(replies, values, func(v resp.Value, want string) bool {
				if k.kind == setMember {
					return v.Int == 1
				}
				return !v.IsNull() && (string(v.Str) == want || k.kind == "member" && sameScore(string(v.Str), want))
			})
		}
		questions, values = nil, nil
	}
	for name, value := range k.elements {
		if questions, values = append(questions, []string{read, string(k.Name), string(name)}), append(values, string(value)); len(values) == taskKeys {
			ask()
		}
	}
	if ask(); err == nil && !same {
		return mismatch("its value is")
	}
	return err
}

func sameScore(a, b string) bool {
	x, errA := strconv.ParseFloat(a, 64)
	y, errB := strconv.ParseFloat(b, 64)
	return errA == nil && errB == nil && x == y
}

// compareOptions returns a mismatch unless the target's stream has the retention, the fence, the retry policies and as
// many scheduled entries as k states. It may have more options.
func (im *Import) compareOptions(k *fileKey) error {
	s := k.Stream
	retention := stream.RetentionOf(s)
	if len(retention) == 0 && s.Fence == 0 && s.Scheduled == nil && !slices.ContainsFunc(s.Groups, func(g rdb.Group) bool { return g.Policy != nil || isOrdered(g) }) {
		return nil
	}
	here, err := readSettings(im.target, string(k.Name))
	if err != nil {
		return err
	}
	if s.Partitions > 0 && here.partitioned() {
		here = here.merged()
	}
	has := func(row resp.Value, o stream.Options) bool {
		for name, value := range o {
			if cmp.Or(field(row, name), "OFF") != value {
				return false
			}
		}
		return true
	}
	same := has(here.policy, retention) && uint64(here.number("fence")) == s.Fence &&
		here.number("scheduled") == int64(len(s.Scheduled)) && len(here.groups) == len(s.Groups)
	for i := 0; same && i < len(s.Groups); i++ {
		g := &s.Groups[i]
		same = has(here.groups[i], stream.RetryOf(g).Options) && (g.Order == nil || field(here.groups[i], "ordered") == string(g.Order.Field))
	}
	if !same {
		return mismatch("its retention, fence, retry policies, ordered groups or scheduled entries are")
	}
	return nil
}
