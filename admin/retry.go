package admin

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"millrace/internal/base/input"
	"millrace/internal/format/hashtag"
	"millrace/resp"
)

// Retry is a row of XINFO GROUPS key POLICY: the retry policy of a group, and its effects so far. A zero option is off.
type Retry struct {
	AckTimeoutMS  int64   `json:"ack_timeout_ms,omitempty"`
	BackoffMS     []int64 `json:"backoff_ms,omitempty"`
	MaxDeliveries int64   `json:"max_deliveries,omitempty"`
	DeadLetter    Text    `json:"dead_letter,omitempty"` // the stream for dead letters
	DeadPause     int64   `json:"dead_pause,omitempty"`
	Filter        Text    `json:"filter,omitempty"`
	Paused        bool    `json:"paused"`
	Redeliveries  int64   `json:"redeliveries"`
	Spent         int64   `json:"spent"`                   // pending entries that get no more deliveries
	DeadLetters   int64   `json:"dead_letters"`            // ever made
	Walking       bool    `json:"walking"`                 // a new policy is still being applied to pending entries
	NextRetryMS   int64   `json:"next_retry_ms,omitempty"` // since the Unix epoch
}

// The bounds of XGROUP CFGSET. A plan checks them, so that a dry run does not promise a change that the node refuses.
const (
	maxRetryWait  = 7 * day
	maxBackoffs   = 32
	maxLetterName = 1024
)

// RetryOptions are the options of PlanRetry.
var RetryOptions = []Option{
	{"ack-timeout", "Ack timeout", "a delivery has failed if it is not acknowledged within this duration, such as 30s", "duration",
		"ACK-TIMEOUT", off, orWords(durationReader(100*time.Millisecond, maxRetryWait), off)},
	{"backoff", "Backoff", "pauses after the first, second … failed delivery, such as 1s,5s,1m; the last one repeats", "pauses",
		"BACKOFF", off, orWords(backoffWord, off)},
	{"max-deliveries", "Max deliveries", "give an entry up after this number of failed deliveries", "number",
		"MAX-DELIVERIES", off, orWords(countReader(1, 10_000), off)},
	{"dead-letter", "Dead-letter stream", "copy an entry that is given up to this stream, such as {orders}:dead for orders", "stream",
		"DEAD-LETTER", off, orWords(nameWord, off)},
	{"dead-pause", "Pause after", "pause the group after this number of dead letters in a row", "number",
		"DEAD-PAUSE", off, orWords(countReader(1, 1_000_000), off)},
	{"paused", "Paused", "a switch: yes stops all deliveries, and no resumes them", "switch", "PAUSED", "NO", pausedWord},
}

func backoffWord(s string) (string, error) {
	pauses := strings.Split(s, ",")
	if len(pauses) > maxBackoffs {
		return "", fmt.Errorf("there are %d pauses, and at most %d are allowed", len(pauses), maxBackoffs)
	}
	for i, pause := range pauses {
		d, err := readDuration(strings.TrimSpace(pause), 0, maxRetryWait)
		if err != nil {
			return "", err
		}
		pauses[i] = durationWord(d)
	}
	return strings.Join(pauses, ","), nil
}

func pausedWord(s string) (string, error) {
	paused, err := input.Bool(s)
	return cmp.Or(textIf(paused, "YES"), "NO"), err
}

func retryOf(v resp.Value) Retry {
	n := func(name string) int64 { return Field(v, name).Int }
	return Retry{
		AckTimeoutMS: n("ack-timeout"), BackoffMS: each(Field(v, "backoff"), func(ms resp.Value) int64 { return ms.Int }),
		MaxDeliveries: n("max-deliveries"), DeadLetter: Text(Field(v, "dead-letter").Str), DeadPause: n("dead-pause"),
		Filter: Text(Field(v, "filter").Str), Paused: Plain(Field(v, "paused")) == "YES",
		Redeliveries: n("redeliveries"), Spent: n("spent"), DeadLetters: n("dead-letters"),
		Walking: Plain(Field(v, "walk")) == "YES", NextRetryMS: n("next-retry-ms"),
	}
}

// Retry returns the retry policy of a group.
func (c *Conn) Retry(key, group string) (Retry, error) {
	v, err := c.glance(named(group), "XINFO", "GROUPS", key, "POLICY")
	if err == nil && len(v.Elems) == 0 {
		err = noGroup(key, group)
	}
	return retryOf(at(v, 0)), err
}

// set changes one option. word comes from the reader of that option, so only OFF fails to parse, and becomes zero.
func (r *Retry) set(option, word string) {
	switch option {
	case "ACK-TIMEOUT":
		r.AckTimeoutMS, _ = input.Millis(word)
	case "BACKOFF":
		r.BackoffMS = nil
		for pause := range strings.SplitSeq(word, ",") {
			if ms, err := input.Millis(pause); err == nil {
				r.BackoffMS = append(r.BackoffMS, ms)
			}
		}
	case "MAX-DELIVERIES":
		r.MaxDeliveries, _ = strconv.ParseInt(word, 10, 64)
	case "DEAD-LETTER":
		r.DeadLetter = Text(textIf(word != off, word))
	case "DEAD-PAUSE":
		r.DeadPause, _ = strconv.ParseInt(word, 10, 64)
	case "PAUSED":
		r.Paused = word == "YES"
	}
}

func (r *Retry) retries() bool {
	return r.AckTimeoutMS > 0 || len(r.BackoffMS) > 0 || r.MaxDeliveries > 0 || r.DeadLetter != ""
}

func (r *Retry) backoff() string {
	pauses := make([]string, len(r.BackoffMS))
	for i, ms := range r.BackoffMS {
		pauses[i] = millis(ms)
	}
	return strings.Join(pauses, ", ")
}

// Values returns the RetryOptions of the group. Those that are off are empty.
func (r *Retry) Values() Values {
	return Values{
		"ack-timeout": textIf(r.AckTimeoutMS > 0, millis(r.AckTimeoutMS)), "backoff": r.backoff(),
		"max-deliveries": textIf(r.MaxDeliveries > 0, Number(r.MaxDeliveries)), "dead-letter": textIf(r.DeadLetter != "", r.DeadLetter.String()),
		"dead-pause": textIf(r.DeadPause > 0, Number(r.DeadPause)), "paused": cmp.Or(textIf(r.Paused, "yes"), "no"),
	}
}

// Sentence describes the policy in a few sentences.
func (r *Retry) Sentence() string {
	paused := textIf(r.Paused, "The group is paused, and delivers nothing.")
	if !r.retries() {
		return joined(" ", paused, "An entry stays pending until a consumer acknowledges or claims it.")
	}
	fails := "A delivery fails only by XNACK."
	if r.AckTimeoutMS > 0 {
		fails = "A delivery fails after " + millis(r.AckTimeoutMS) + " without an acknowledgement."
	}
	end := "stays pending, and is not delivered again."
	if r.DeadLetter != "" {
		end = "goes to " + r.DeadLetter.String() + "."
	}
	return joined(" ", paused, fails,
		textIf(len(r.BackoffMS) > 0, "The entry comes again after "+strings.ReplaceAll(r.backoff(), ", ", ", then ")+"."),
		textIf(r.MaxDeliveries > 0, "After "+Counted(r.MaxDeliveries, "delivery")+" the entry "+end),
		textIf(r.MaxDeliveries == 0, "Deliveries have no limit."),
		textIf(r.MaxDeliveries == 0 && r.DeadLetter != "", "After XNACK FATAL the entry "+end),
		textIf(r.DeadPause > 0, "The group pauses after "+Counted(r.DeadPause, "dead letter")+" in a row."))
}

// Facts describes the policy line by line. There is at least one line.
func (r *Retry) Facts() []Fact {
	var f facts
	f.add(!r.retries(), "retry policy", "none")
	f.add(r.AckTimeoutMS > 0, "ack timeout", millis(r.AckTimeoutMS))
	f.add(len(r.BackoffMS) > 0, "backoff", r.backoff())
	f.add(r.MaxDeliveries > 0, "max deliveries", Number(r.MaxDeliveries))
	f.add(r.DeadLetter != "", "dead-letter stream", r.DeadLetter.String())
	f.add(r.DeadPause > 0, "pauses after", Counted(r.DeadPause, "dead letter")+" in a row")
	f.add(r.Filter != "", "filter", r.Filter.String())
	f.add(r.Paused, "paused", "yes")
	f.add(r.Redeliveries > 0, "redeliveries", Number(r.Redeliveries))
	f.add(r.Spent > 0, "given up", Counted(r.Spent, "pending entry"))
	f.add(r.DeadLetters > 0, "ever dead", Number(r.DeadLetters))
	f.add(r.Walking, "busy", "applies a new policy to the pending entries")
	f.add(r.NextRetryMS > 0, "next retry", moment(r.NextRetryMS))
	return f
}

// PlanRetry plans to change the RetryOptions of a group.
func (c *Conn) PlanRetry(key, group string, v Values) (Plan, error) {
	words, err := optionWords(RetryOptions, v)
	if err != nil {
		return Plan{}, err
	}
	old, err := c.Retry(key, group)
	if err != nil {
		return Plan{}, err
	}
	next := old
	for pair := range slices.Chunk(words, 2) {
		next.set(pair[0], pair[1])
	}
	moved := next.DeadLetter != old.DeadLetter
	if moved && next.DeadLetter != "" {
		if err := c.checkLetterStream(key, string(next.DeadLetter)); err != nil {
			return Plan{}, &OptionError{"dead-letter", err}
		}
	}
	left := textIf(moved && old.DeadLetter != "" && old.DeadLetters > 0, fmt.Sprintf("Letters that are in %v stay there.", old.DeadLetter))
	return Plan{slices.Concat([]string{"XGROUP", "CFGSET", key, group}, words), joined(" ", next.Sentence(), left)}, nil
}

// PlanPause plans to pause a group, or to resume it.
func (c *Conn) PlanPause(key, group string, pause bool) (Plan, error) {
	p, err := c.PlanRetry(key, group, Values{"paused": strconv.FormatBool(pause)})
	if p.Effect = "The group delivers entries."; pause {
		p.Effect = "The group delivers nothing until it is resumed. It still takes acknowledgements."
	}
	return p, err
}

// checkLetterStream returns the reason why dead cannot take the dead letters of key, or nil.
func (c *Conn) checkLetterStream(key, dead string) error {
	switch advice := hashtag.DeadLetterAdvice(key, dead); {
	case dead == key:
		return errors.New("dead letters need a stream of their own")
	case len(dead) > maxLetterName:
		return fmt.Errorf("the name has more than %s bytes", Number(maxLetterName))
	case advice != "":
		return errors.New(strings.ToLower(advice[:1]) + advice[1:])
	}
	if _, err := c.Do("XLEN", dead); Refused(err, "WRONGTYPE") { // a user who may only write there gets NOPERM
		return fmt.Errorf("the key %v is not a stream", Text(dead))
	}
	return nil
}
