package console

import (
	"encoding/base64"
	"encoding/json"
	"regexp"
	"strconv"
	"time"

	"millrace/internal/format/score"
)

// This file knows how job frameworks store their jobs. It only makes lines easier to read: no action relies on it.

// framework is a library that keeps jobs in lists and sorted sets.
type framework struct {
	name       string
	takesRight bool // it pushes on the left and takes from the right, or else the other way round

	// A framework whose queues hold only IDs keeps each job in a hash.
	queues     *regexp.Regexp // matches the names of its queues
	hashPrefix string         // stands before the ID in the name of the hash; ${1} is a part of the queue's name
	titleField string         // of the hash: says what the job does
}

var (
	celery  = &framework{name: "Celery", takesRight: true}
	sidekiq = &framework{name: "Sidekiq", takesRight: true}
	laravel = &framework{name: "Laravel"}
	rq      = &framework{
		name: "RQ", hashPrefix: "rq:job:", titleField: "description",
		queues: regexp.MustCompile(`^rq:(?:queue|wip|failed|finished|deferred|scheduled|canceled):.+$`),
	}
	bullMQ = &framework{
		name: "BullMQ", takesRight: true, hashPrefix: "${1}", titleField: "name",
		queues: regexp.MustCompile(`^(\{?bull\}?:.+:)(?:wait|paused|active|delayed|prioritized|failed|completed)$`),
	}
)

// frameworkOfIDs returns the framework that keeps IDs in a queue with this name, or nil.
func frameworkOfIDs(queue string) *framework {
	for _, f := range []*framework{rq, bullMQ} {
		if f.queues.MatchString(queue) {
			return f
		}
	}
	return nil
}

// hashOf returns the name of the hash for an ID in a queue.
func (f *framework) hashOf(queue string, id []byte) string {
	return f.queues.ReplaceAllString(queue, f.hashPrefix) + string(id)
}

// job is an element that describes a job itself.
type job struct {
	framework *framework
	title     string      // its task or class
	gist      [][2]string // the names and the JSON of the values that its line shows
	body      []byte      // Celery's arguments, without their base64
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

// jobOf returns the job in an element, or nil if no known framework has made it, or if it is too large to be parsed for a line.
func jobOf(data []byte) *job {
	var e envelope
	if len(data) == 0 || data[0] != '{' || len(data) > maxEntryBytes || json.Unmarshal(data, &e) != nil {
		return nil
	}
	switch {
	case e.Headers.Task != "":
		return e.celeryJob()
	case e.Class != "" && e.Args != nil && e.JID != nil:
		j := &job{framework: sidekiq, title: e.Class}
		if e.Wrapped != "" {
			j.title = e.Wrapped
		}
		j.show("args", e.Args)
		j.show("error", e.Error)
		j.show("retries", e.RetryCount)
		if t, ok := timeOf(string(e.EnqueuedAt)); ok {
			j.show("enqueued", []byte(quote(t.Format(time.DateTime))))
		}
		j.show("jid", e.JID)
		return j
	case e.DisplayName != "" && e.Data != nil:
		j := &job{framework: laravel, title: e.DisplayName}
		j.show("attempts", e.Attempts)
		j.show("uuid", e.UUID)
		j.show("data", e.Data)
		return j
	}
	return nil
}

// celeryJob takes the arguments from the body, which is [args, kwargs, options]. If that is not JSON, as with pickle, the headers
// have them as Python prints them.
func (e *envelope) celeryJob() *job {
	j := &job{framework: celery, title: e.Headers.Task}
	arguments := []json.RawMessage{e.Headers.ArgsRepr, e.Headers.KwargsRepr}
	var parts []json.RawMessage
	body, err := base64.StdEncoding.DecodeString(e.Body)
	if err == nil && json.Unmarshal(body, &parts) == nil && len(parts) >= len(arguments) {
		j.body, arguments = body, parts
	}
	j.show("args", arguments[0])
	j.show("kwargs", arguments[1])
	j.show("retries", e.Headers.Retries)
	j.show("eta", e.Headers.ETA)
	j.show("id", e.Headers.ID)
	return j
}

// show adds a value to the line of j, unless it says nothing.
func (j *job) show(name string, value json.RawMessage) {
	switch string(value) {
	case "", "null", "0", "[]", "{}", `"()"`, `"{}"`:
	default:
		j.gist = append(j.gist, [2]string{name, string(value)})
	}
}

// timeOf returns the time in UTC that a number stands for, if it looks like one.
func timeOf(number string) (t time.Time, ok bool) {
	n, err := strconv.ParseFloat(number, 64)
	ms := score.TimeMS(n)
	return time.UnixMilli(ms).UTC(), err == nil && ms != 0
}
