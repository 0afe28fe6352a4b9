// Package job knows how job frameworks store their jobs in lists and sorted sets. It only makes the console and the
// command line easier to read: no action relies on it.
package job

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"regexp"
	"strconv"
	"time"

	"millrace/internal/format/score"
)

// Framework is a library that keeps jobs in lists and sorted sets.
type Framework struct {
	Name       string
	TakesRight bool // it pushes on the left and takes from the right, or else the other way round

	// A framework whose queues hold only IDs keeps each job in a hash.
	queues     *regexp.Regexp // matches the names of its queues
	hashPrefix string         // stands before the ID in the name of the hash; ${1} is a part of the queue's name
	TitleField string         // of the hash: says what the job does
}

var (
	celery  = &Framework{Name: "Celery", TakesRight: true}
	sidekiq = &Framework{Name: "Sidekiq", TakesRight: true}
	laravel = &Framework{Name: "Laravel"}
	rq      = &Framework{
		Name: "RQ", hashPrefix: "rq:job:", TitleField: "description",
		queues: regexp.MustCompile(`^rq:(?:queue|wip|failed|finished|deferred|scheduled|canceled):.+$`),
	}
	bullMQ = &Framework{
		Name: "BullMQ", TakesRight: true, hashPrefix: "${1}", TitleField: "name",
		queues: regexp.MustCompile(`^(\{?bull\}?:.+:)(?:wait|paused|active|delayed|prioritized|failed|completed)$`),
	}
)

// FrameworkOfIDs returns the framework that keeps IDs in a queue with this name, or nil.
func FrameworkOfIDs(queue string) *Framework {
	for _, f := range []*Framework{rq, bullMQ} {
		if f.queues.MatchString(queue) {
			return f
		}
	}
	return nil
}

// HashOf returns the name of the hash for an ID in a queue.
func (f *Framework) HashOf(queue string, id []byte) string {
	return f.queues.ReplaceAllString(queue, f.hashPrefix) + string(id)
}

// Job is an element that describes a job itself.
type Job struct {
	Framework *Framework
	Title     string      // its task or class
	Gist      [][2]string // the names and the JSON of the values that its line shows
	Body      []byte      // Celery's arguments, without their base64
}

// envelope has the members by which the jobs of Celery, Sidekiq and Laravel are known, and those that their lines show.
type envelope struct {
	// Celery
	Body    string
	Headers struct {
		Task                                   string
		ID, ArgsRepr, KwargsRepr, Retries, ETA json.RawMessage
	}
	// Sidekiq
	Class, Wrapped string // Wrapped is the class of an Active Job
	Args, JID      json.RawMessage
	EnqueuedAt     json.RawMessage `json:"enqueued_at"`
	Error          json.RawMessage `json:"error_message"`
	RetryCount     json.RawMessage `json:"retry_count"`
	// Laravel
	DisplayName          string
	UUID, Attempts, Data json.RawMessage
}

// Only the first and the last edgeBytes are read of an element above maxParsedBytes, so that a page of large jobs stays cheap.
const maxParsedBytes, edgeBytes = 1 << 20, 16 << 10

// Of returns the job in an element, or nil if no known framework has made it. A job above 1 MiB may lack its arguments.
func Of(data []byte) *Job {
	var e envelope
	switch {
	case len(data) == 0 || data[0] != '{':
		return nil
	case len(data) > maxParsedBytes:
		e = envelopeOfEdges(data[:edgeBytes], data[len(data)-edgeBytes:])
	case json.Unmarshal(data, &e) != nil:
		return nil
	}
	switch {
	case e.Headers.Task != "":
		return e.celeryJob()
	case e.Class != "" && e.Args != nil && e.JID != nil:
		j := &Job{Framework: sidekiq, Title: e.Class}
		if e.Wrapped != "" {
			j.Title = e.Wrapped
		}
		j.show("args", e.Args)
		j.show("error", e.Error)
		j.show("retries", e.RetryCount)
		if t, ok := TimeOf(string(e.EnqueuedAt)); ok {
			j.show("enqueued", []byte(strconv.Quote(t.Format(time.DateTime))))
		}
		j.show("jid", e.JID)
		return j
	case e.DisplayName != "" && e.Data != nil:
		j := &Job{Framework: laravel, Title: e.DisplayName}
		j.show("attempts", e.Attempts)
		j.show("uuid", e.UUID)
		j.show("data", e.Data)
		return j
	}
	return nil
}

// envelopeOfEdges finds the members that stand before and behind the arguments of a large job.
func envelopeOfEdges(edges ...[]byte) (e envelope) {
	find := func(name string, value any) {
		for _, edge := range edges {
			_, rest, found := bytes.Cut(edge, []byte(`"`+name+`":`))
			if found && json.NewDecoder(bytes.NewReader(rest)).Decode(value) == nil {
				return
			}
		}
	}
	find("headers", &e.Headers)
	find("class", &e.Class)
	find("wrapped", &e.Wrapped)
	find("jid", &e.JID)
	find("displayName", &e.DisplayName)
	find("uuid", &e.UUID)
	e.Args, e.Data = json.RawMessage("null"), json.RawMessage("null") // they are taken to be in the unread middle
	return e
}

// celeryJob takes the arguments from the body, which is [args, kwargs, options]. If that is not JSON, as with pickle, the headers
// have them as Python prints them.
func (e *envelope) celeryJob() *Job {
	j := &Job{Framework: celery, Title: e.Headers.Task}
	arguments := []json.RawMessage{e.Headers.ArgsRepr, e.Headers.KwargsRepr}
	var parts []json.RawMessage
	body, err := base64.StdEncoding.DecodeString(e.Body)
	if err == nil && json.Unmarshal(body, &parts) == nil && len(parts) >= len(arguments) {
		j.Body, arguments = body, parts
	}
	j.show("args", arguments[0])
	j.show("kwargs", arguments[1])
	j.show("retries", e.Headers.Retries)
	j.show("eta", e.Headers.ETA)
	j.show("id", e.Headers.ID)
	return j
}

// show adds a value to the line of j, unless it says nothing.
func (j *Job) show(name string, value json.RawMessage) {
	switch string(value) {
	case "", "null", "0", "[]", "{}", `"()"`, `"{}"`:
	default:
		j.Gist = append(j.Gist, [2]string{name, string(value)})
	}
}

// TimeOf returns the time in UTC that a number stands for, if it looks like one.
func TimeOf(number string) (t time.Time, ok bool) {
	n, err := strconv.ParseFloat(number, 64)
	ms := score.TimeMS(n)
	return time.UnixMilli(ms).UTC(), err == nil && ms != 0
}
