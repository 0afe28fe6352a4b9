package rows

import (
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"millrace/admin"
	"millrace/resp"
)

const (
	// defaultTokenLife is the default of IDMP-DURATION. It is assumed if the user may not ask.
	defaultTokenLife = 100 * time.Second
	// contendedBatches is the number of batches that go without WATCH after another client has written to the stream.
	contendedBatches = 16
	// noLastID is an ID that no stream has as its last one while it takes entries.
	noLastID = "18446744073709551615-18446744073709551615"
)

// errContended is the error of a batch that WATCH has aborted.
var errContended = errors.New("another client has written to the stream")

// sender adds each batch exactly once, also if a reply is lost. It has two ways to do so:
//
//   - Each row has an IDMP token, and a batch in doubt is sent again. This works everywhere, but a token costs the
//     server about twice as much as its entry.
//   - The batch runs under WATCH, and only three rows have tokens; see resolve. This needs an ordinary stream
//     to which nobody else is writing.
//
// The producers are the sender's own, so that it evicts no token of another program.
type sender struct {
	conn *admin.Conn
	key  string

	producer  string // begins the names of the producers
	batches   int64  // numbers the tokens
	maxTokens int    // IDMP-MAXSIZE of the stream; zero until it is asked for
	noWatch   bool   // the stream or the user cannot have WATCH
	contended int    // batches that are yet to go without WATCH
}

func newProducer() string { return admin.LoadProducer + rand.Text()[:16] + ":" }

// attempt is a batch whose XADDs were sent.
type attempt struct {
	rows    []Row
	xadds   [][]string
	watched bool
	sent    time.Time
}

// send returns a reply for each of the first rows, and at least one. After an error no row was added, unless it wraps admin.ErrInDoubt.
func (s *sender) send(batch []Row) (replies []resp.Value, err error) {
	var doubted *attempt
	err = s.conn.Repeat(func() (err error) {
		if doubted != nil {
			replies, err = s.recover(doubted)
			return err
		}
		a, err := s.begin(batch)
		if err != nil {
			return err
		}
		if replies, err = s.commit(a.xadds); isInDoubt(err) {
			doubted = a
		}
		return err
	})
	if doubted == nil {
		return replies, err
	}
	s.producer = newProducer() // the first attempt may still arrive, so later batches must not evict its tokens
	if err != nil {
		return nil, fmt.Errorf("%w: %w", admin.ErrInDoubt, err)
	}
	return replies, nil
}

func isInDoubt(err error) bool {
	return errors.Is(err, admin.ErrNoReply) || admin.Refused(err, "INDOUBT")
}

// begin opens the transaction of a batch, unless it has one row, and chooses its tokens.
func (s *sender) begin(batch []Row) (*attempt, error) {
	a := &attempt{rows: batch}
	if len(batch) > 1 {
		if err := s.askMaxTokens(); err != nil {
			return nil, err
		}
		var err error
		if a.watched, err = s.multi(batch); err != nil {
			return nil, err
		}
	}
	s.batches++
	prefix, perProducer := strconv.FormatInt(s.batches, 10)+"-", max(s.maxTokens, 1)
	a.xadds = make([][]string, len(batch))
	for i, row := range batch {
		words := append(make([]string, 0, 6+len(row.Words)), "XADD", s.key)
		isProbed := i < 2 || i == len(batch)-1
		if row.ID == "" && (isProbed || !a.watched) {
			words = append(words, "IDMP", s.producer+strconv.Itoa(i/perProducer), prefix+strconv.Itoa(i))
		}
		a.xadds[i] = append(append(words, row.NewID()), row.Words...)
	}
	a.sent = time.Now()
	return a, nil
}

// askMaxTokens learns how many rows of a batch can share a producer. Without an answer, each gets its own.
func (s *sender) askMaxTokens() error {
	if s.maxTokens > 0 {
		return nil
	}
	info, err := s.info()
	if err == nil {
		s.maxTokens = max(int(admin.Field(info, "idmp-maxsize").Int), 1)
	}
	return err
}

// info returns the counts of the stream. It returns none if the stream is missing, or if the user may not ask.
func (s *sender) info() (resp.Value, error) {
	info, err := s.conn.Do("XINFO", "STREAM", s.key, "COUNTS")
	if admin.Refused(err, "NOPERM", "ERR") {
		return resp.Value{}, nil
	}
	return info, err
}

// multi sends MULTI, and WATCH before it where that is of use. It awaits the reply, because the XADDs would run one by
// one if MULTI were refused.
func (s *sender) multi(batch []Row) (watched bool, err error) {
	keepsIDs := slices.ContainsFunc(batch, func(r Row) bool { return r.ID != "" })
	if s.noWatch || s.contended > 0 || keepsIDs {
		s.contended = max(s.contended-1, 0)
		_, err := s.conn.Do("MULTI")
		return false, err
	}
	replies, err := s.conn.Pipeline([]string{"WATCH", s.key}, []string{"MULTI"})
	if err != nil {
		return false, err
	}
	errWatch := refusalIn(replies[0])
	if admin.Away(errWatch) {
		return false, errWatch
	}
	s.noWatch = errWatch != nil
	return !s.noWatch, refusalIn(replies[1])
}

// commit sends a single XADD, or several and the EXEC of their open transaction.
func (s *sender) commit(xadds [][]string) ([]resp.Value, error) {
	if len(xadds) == 1 {
		id, err := s.conn.Do(xadds[0]...)
		return []resp.Value{id}, err
	}
	replies, err := s.conn.Pipeline(append(slices.Clip(xadds), []string{"EXEC"})...)
	if err != nil {
		return nil, err
	}
	switch exec := replies[len(xadds)]; {
	case exec.IsErr():
		return nil, refusalIn(exec)
	case exec.IsNull():
		s.contended = contendedBatches
		return nil, errContended
	case len(exec.Elems) != len(xadds):
		return nil, fmt.Errorf("%w: EXEC has %d replies", admin.ErrInDoubt, len(exec.Elems))
	default:
		return exec.Elems, nil
	}
}

func refusalIn(reply resp.Value) error {
	if reply.IsErr() {
		return admin.Refusal(reply.Str)
	}
	return nil
}

// recover returns the replies of an attempt in doubt. It is safe to repeat.
func (s *sender) recover(a *attempt) ([]resp.Value, error) {
	info, err := s.info()
	if err != nil {
		return nil, err
	}
	life := defaultTokenLife
	if seconds := admin.Field(info, "idmp-duration").Int; seconds > 0 {
		life = time.Duration(seconds) * time.Second
	}
	errForgotten := fmt.Errorf("the stream remembers an IDMP token for only %v (IDMP-DURATION)", life)
	hasTokens := slices.ContainsFunc(a.rows, func(r Row) bool { return r.ID == "" })
	if hasTokens && time.Since(a.sent) > life*3/4 { // the rest is for the commands below
		return nil, errForgotten
	}
	find := s.resend
	if a.watched {
		find = s.resolve
	}
	replies, err := find(a)
	if err == nil && hasTokens && time.Since(a.sent) > life {
		return nil, errForgotten
	}
	return replies, err
}

// resend sends an attempt again. A row that was added answers with its ID because of its token. If it has an ID of its own,
// it is refused instead, and is looked up.
func (s *sender) resend(a *attempt) ([]resp.Value, error) {
	if len(a.xadds) > 1 {
		if _, err := s.conn.Do("MULTI"); err != nil {
			return nil, err
		}
	}
	replies, err := s.commit(a.xadds)
	if len(a.xadds) == 1 && admin.Refused(err, "ERR", "FULL") {
		refusal, _ := errors.AsType[admin.Refusal](err)
		replies, err = []resp.Value{resp.Err(string(refusal))}, nil
	}
	if err != nil {
		return nil, err
	}
	return replies, s.lookUpRefused(a.rows, replies)
}

// lookUpRefused replaces the refusal of each row with an ID by that ID, if the stream has this row. Otherwise it returns
// the refusal, because the row may have been added and trimmed.
func (s *sender) lookUpRefused(batch []Row, replies []resp.Value) error {
	var refused []int
	var reads [][]string
	for i, row := range batch {
		if row.ID != "" && replies[i].IsErr() {
			refused, reads = append(refused, i), append(reads, []string{"XRANGE", s.key, row.ID, row.ID})
		}
	}
	found, err := s.conn.PipelineAgain(reads...)
	if err != nil {
		return err
	}
	for n, i := range refused {
		if len(found[n].Elems) == 0 || !batch[i].is(found[n].Elems[0]) {
			return refusalIn(replies[i])
		}
		replies[i] = found[n].Elems[0].Elems[0]
	}
	return nil
}

// is reports whether an entry in a reply has the fields of r.
func (r Row) is(entry resp.Value) bool {
	same := func(word string, v resp.Value) bool { return word == string(v.Str) }
	return len(entry.Elems) == 2 && slices.EqualFunc(r.Words, entry.Elems[1].Elems, same)
}

// resolve finds out what became of an attempt under WATCH:
//
//  1. It sends the first row again. If the transaction has run, the token answers. Otherwise the row is added now, which
//     aborts the transaction if that arrives late. Either way, the outcome is final.
//  2. It asks for the tokens of the second and the last row. If the stream knows neither, only the first row was added.
//  3. Otherwise the transaction has run. It was one record, so its IDs follow each other, unless it has refused a row.
func (s *sender) resolve(a *attempt) ([]resp.Value, error) {
	first, err := s.conn.Do(a.xadds[0]...)
	if err != nil {
		return nil, err
	}
	second, err := s.probe(a.xadds[1])
	if err != nil {
		return nil, err
	}
	last, err := s.probe(a.xadds[len(a.xadds)-1])
	if err != nil {
		return nil, err
	}
	replies := []resp.Value{first}
	if second == "" && last == "" {
		return replies, nil
	}
	ms, text, _ := strings.Cut(admin.Plain(first), "-")
	seq, _ := strconv.ParseUint(text, 10, 64) // with another text, the IDs differ below
	for range a.xadds[1:] {
		seq++
		replies = append(replies, resp.BulkString(ms+"-"+strconv.FormatUint(seq, 10)))
	}
	if admin.Plain(replies[len(replies)-1]) != last {
		return nil, errors.New("the stream has refused some of them")
	}
	return replies, nil
}

// probe returns the ID that the token of an XADD has got, or "". It adds nothing, because XADD checks IFLAST after the token.
func (s *sender) probe(xadd []string) (string, error) {
	id, err := s.conn.Do(slices.Insert(slices.Clone(xadd), 2, "IFLAST", noLastID)...)
	if admin.Refused(err, "WRONGLAST") {
		return "", nil
	}
	return admin.Plain(id), err
}
