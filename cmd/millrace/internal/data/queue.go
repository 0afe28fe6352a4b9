package data

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/admin/figures"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/columns"
	"millrace/internal/format/database"
	"millrace/internal/format/job"
	"millrace/internal/format/overdue"
	"millrace/internal/lang/glob"
)

// streamQueues points to the verbs for the other kind of queue.
const streamQueues = "for a stream with a consumer group, see millrace group list and millrace group info STREAM GROUP"

// QueueCommand returns millrace queue.
func QueueCommand() *cobra.Command {
	var o cli.Operator
	var q admin.Query
	list := cli.ListFlags(o.Verb("list [PATTERN]", "Show lists and sorted sets with their depths, rates and waits", func(in *cli.Invocation) (err error) {
		if q.DB, err = namedDatabase(&o, in.Cmd); err != nil {
			return err
		}
		empty := false
		queues := func(q admin.Query) (admin.Listing[admin.Queue], error) {
			l, err := in.Queues(q)
			empty = err == nil && l.Total == 0 && l.Gaps() == ""
			return l, err
		}
		if err = cli.PrintListing(&o, in, q, queues, columns.Queues.ForAll); empty {
			in.Cmd.PrintErrln("found no list or sorted set that this user may read; outside the default database, that also takes the right to SELECT")
			in.Cmd.PrintErrln(streamQueues)
		}
		return err
	}), &q, "depth, in, out, waiting, leases or age")
	list.Flags().String("db", "", "`number` of a database; without it, the one in --addr, or else all")
	info := o.WatchFlag(o.Verb("info QUEUE", "Show the figures of a queue, and the elements at both of its ends", func(in *cli.Invocation) error {
		return showQueue(&o, in)
	}))
	info.Flags().String("db", "", "`number` of its database; without it, the one in --addr, or else the node's default")
	return cli.Noun("queue", "Look at the lists and sorted sets of Celery, Sidekiq and the like; for streams, see group", list, info)
}

// namedDatabase returns the number that --db or else --addr names, or "".
func namedDatabase(o *cli.Operator, cmd *cobra.Command) (string, error) {
	flag := cmd.Flags().Lookup("db").Value.String()
	switch n, err := strconv.ParseUint(flag, 10, 64); {
	case flag == "" && o.Selects:
		return fmt.Sprint(o.Database), nil
	case flag == "":
		return "", nil
	case err != nil || n >= database.Count:
		return "", cli.UsageError("--db: %q is not a number from 0 to %d", flag, database.Count-1)
	default:
		return fmt.Sprint(n), nil
	}
}

var clientDatabase = regexp.MustCompile(` db=(\d+) `)

// selectDatabase selects the database that the flags name. Without one, it asks in which database the node has put the connection.
func selectDatabase(o *cli.Operator, in *cli.Invocation) (int, error) {
	named, err := namedDatabase(o, in.Cmd)
	if err != nil {
		return 0, err
	}
	if named != "" {
		if _, err := in.Do("SELECT", named); err != nil {
			return 0, err
		}
		return strconv.Atoi(named)
	}
	v, err := in.Do("CLIENT", "INFO")
	found := clientDatabase.FindSubmatch(v.Str)
	if found == nil {
		return 0, errors.Join(err, errors.New("the node does not tell its default database: name one with --db"))
	}
	return strconv.Atoi(string(found[1]))
}

// QueueInfo is the result of queue info. Its depth and its ends are read from the key, and the other figures come from the census.
type QueueInfo struct {
	admin.Queue
	First *queueEnd `json:"first,omitempty"` // the left end of a list, or the member with the least score
	Last  *queueEnd `json:"last,omitempty"`
	// OldestEnd is "first" or "last" for a list of a known framework.
	OldestEnd string `json:"oldest_end,omitempty"`
}

// queueEnd is the element at one end of a queue.
type queueEnd struct {
	Value admin.Text `json:"value"`
	Score string     `json:"score,omitempty"` // in a sorted set
}

func showQueue(o *cli.Operator, in *cli.Invocation) error {
	db, err := selectDatabase(o, in)
	if err != nil {
		return err
	}
	name := admin.Text(in.Args[0])
	reply, err := in.Do("TYPE", string(name))
	if err != nil {
		return err
	}
	namesakes, err := in.Queues(admin.Query{Match: glob.Narrow(string(name)), Count: admin.MaxCount})
	if err != nil {
		return err
	}
	namesakes.Rows = slices.DeleteFunc(namesakes.Rows, func(q admin.Queue) bool { return q.Name != name }) // the pattern of an empty or a long name matches others too
	kind := admin.Plain(reply)
	row := slices.IndexFunc(namesakes.Rows, func(q admin.Queue) bool { return q.DB == db && (q.Type == kind || kind == "none") })
	var info QueueInfo
	switch {
	case row >= 0: // an emptied queue has a row and no key
		info.Queue = namesakes.Rows[row]
	case kind == admin.ListQueue || kind == admin.SortedQueue:
		const u = admin.Unknown
		info.Queue = admin.Queue{DB: db, Name: name, Type: kind, Added: u, Taken: u, InRate: u, OutRate: u, Waiting: u, Leases: u, OldestMS: u}
		defer in.Cmd.PrintErrln("this queue has not been counted yet")
	default:
		return noQueue(name, db, kind, &namesakes)
	}
	if err := info.readKey(in.Conn); err != nil {
		return err
	}
	err = o.PrintFacts(in.Out, info, info.endFacts(o.Output == "wide"), "database", db, "type", info.Type, "depth", info.Depth,
		"added/s", figures.QueueRate(info.InRate), "taken/s", figures.QueueRate(info.OutRate),
		"waiting workers", columns.Count(info.Waiting), "leases", columns.Count(info.Leases), "oldest", figures.OldestWait(&info.Queue))
	if row >= 0 && namesakes.AgeMS <= overdue.AfterMS {
		return err // the row is current, whatever other rows are missing
	}
	return cmp.Or(err, cli.Incomplete(namesakes.Gaps()))
}

// noQueue returns the error for a name that is no queue in database db, where TYPE calls it kind.
func noQueue(name admin.Text, db int, kind string, namesakes *admin.Listing[admin.Queue]) error {
	text := fmt.Sprintf("there is no queue %v in database %d", name, db)
	if kind != "none" {
		text = fmt.Sprintf("%v in database %d is a %v, and a framework's queue is a list or a sorted set", name, db, admin.Text(kind))
	}
	if kind == "stream" {
		text += "; " + streamQueues
	}
	var elsewhere []string
	for _, q := range namesakes.Rows {
		if q.DB != db {
			elsewhere = append(elsewhere, fmt.Sprint("--db ", q.DB))
		}
	}
	switch {
	case len(elsewhere) > 0:
		return fmt.Errorf("%s; another database has a queue of this name: add %s", text, strings.Join(elsewhere, " or "))
	case kind != "none":
		return errors.New(text)
	case len(namesakes.Missing) > 0:
		return cli.Incomplete(text + ", but another database may have it. " + namesakes.Gaps())
	}
	return fmt.Errorf("%s; an empty queue has no key, and millrace queue list shows the others", text)
}

// readKey reads the present depth and both ends.
func (q *QueueInfo) readKey(c *admin.Conn) error {
	length := "LLEN"
	if q.Type == admin.SortedQueue {
		length = "ZCARD"
	}
	n, err := c.Do(length, string(q.Name))
	if err != nil {
		return err
	}
	if q.Depth = n.Int; q.Depth == 0 {
		q.OldestMS = 0
		return nil
	}
	if q.First, err = q.readEnd(c, "0"); err != nil {
		return err
	}
	q.Last, err = q.readEnd(c, "-1")
	q.OldestEnd = q.oldestEnd()
	return err
}

// oldestEnd names the end from which the framework of a list takes its jobs, or returns "" if that is not known.
func (q *QueueInfo) oldestEnd() string {
	f := job.FrameworkOfIDs(string(q.Name))
	for _, e := range []*queueEnd{q.First, q.Last} {
		if f != nil || e == nil {
			continue
		}
		if j := job.Of([]byte(e.Value)); j != nil {
			f = j.Framework
		}
	}
	switch {
	case f == nil || q.Type != admin.ListQueue:
		return ""
	case f.TakesRight:
		return "last"
	}
	return "first"
}

// readEnd returns the element at an index, or nil if a worker has emptied the queue meanwhile.
func (q *QueueInfo) readEnd(c *admin.Conn, index string) (*queueEnd, error) {
	words := []string{"LRANGE", string(q.Name), index, index}
	if q.Type == admin.SortedQueue {
		words = []string{"ZRANGE", string(q.Name), index, index, "WITHSCORES"}
	}
	found, err := c.Strings(words...)
	if len(found) == 0 {
		return nil, err
	}
	return &queueEnd{admin.Text(found[0]), cli.Optional(found, 1)}, nil
}

// maxElement is the number of characters after which an element is shortened. A small job of Celery has about 1,000.
const maxElement = 1500

// endFacts returns the lines for both ends. Unless whole is set, they are decoded and shortened.
func (q *QueueInfo) endFacts(whole bool) (facts []admin.Fact) {
	add := func(end string, e *queueEnd) {
		if e == nil {
			return
		}
		label := end
		if q.OldestEnd == end {
			label += " (oldest)"
		}
		facts = append(facts, admin.Fact{Label: label, Value: e.text(whole)})
		if e.Score != "" {
			facts = append(facts, admin.Fact{Label: end + " score", Value: e.scoreText()})
		}
	}
	add("first", q.First)
	add("last", q.Last)
	return facts
}

// text returns the element as it is stored if whole is set. Otherwise a job is shown by its task and its arguments.
func (e *queueEnd) text(whole bool) string {
	text := e.Value.String()
	if whole {
		return text
	}
	if j := job.Of([]byte(e.Value)); j != nil {
		text = j.Framework.Name + " job " + admin.Text(j.Title).String()
		for _, pair := range j.Gist {
			text += " " + pair[0] + "=" + jsonText(pair[1])
		}
	}
	if short := fmt.Sprintf("%.*s", maxElement, text); short != text {
		return fmt.Sprintf("%s… (%s; -o wide shows all)", short, admin.Size(uint64(len(e.Value))))
	}
	return text
}

// jsonText returns JSON in a form that is safe on a terminal. Unlike admin.Text, it does not quote a plain string again.
func jsonText(value string) string {
	if utf8.ValidString(value) && !strings.ContainsFunc(value, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return value
	}
	return strconv.Quote(value)
}

// scoreText returns the score, after the time that it stands for if it looks like one.
func (e *queueEnd) scoreText() string {
	t, ok := job.TimeOf(e.Score)
	if !ok {
		return admin.Text(e.Score).String()
	}
	n, _ := strconv.ParseFloat(e.Score, 64) // TimeOf has parsed it
	return fmt.Sprintf("%s UTC (%s)", t.Format(time.DateTime), strconv.FormatFloat(n, 'f', -1, 64))
}
