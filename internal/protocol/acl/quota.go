package acl

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"sync"
	"time"

	"millrace/internal/base/input"
	"millrace/internal/protocol/command"
)

// Quota bounds the clients of a user on one node, and the commands and bytes of all of them together in a
// second. It also holds the user's limits for disks and scripts. A user without limits has none. An unused allowance is saved up for a second, so that short
// bursts pass.
type Quota struct {
	commands, bytes int64 // for a second; zero: no limit
	clients         int64 // zero: no limit
	disk            int64 // percent; zero: no limit
	scriptMS        int64 // zero: no limit

	mu sync.Mutex
	// When the allowance of a whole second is there again, in nanoseconds. For example, after 500 of
	// 1,000 commands at once, commandsWhole is half a second ahead. Guarded by mu.
	commandsWhole, bytesWhole int64
	// See ScarceSince. Guarded by mu.
	scarce      bool
	scarceSince int64
}

const second = 1_000_000_000 // nanoseconds

// maxRate bounds both limits, so that no sum overflows.
const maxRate = 1_000_000_000

const (
	limitRule  = "limit:"
	scriptRule = limitRule + "script"
	whyScript  = "The limit of scripts is a time with a unit, up to a minute, such as limit:script=200ms; 0 removes it"
	whyLimit   = "A limit is limit:clients=<number>, limit:disk=<percent>, limit:script=<time>, or for a second limit:commands=<number> or limit:bytes=<number>, up to 1000000000; 0 removes it"
)

// setLimit changes a limit by a rule in lower case without limitRule: "commands=1000" or "bytes=1mb".
func (u *User) setLimit(rule string) (why string) {
	next := &Quota{}
	if u.Quota != nil {
		next.commands, next.bytes, next.clients, next.disk = u.Quota.commands, u.Quota.bytes, u.Quota.clients, u.Quota.disk
		next.scriptMS = u.Quota.scriptMS
	}
	name, value, _ := strings.Cut(rule, "=")
	read := input.Size
	switch name {
	case "commands", "bytes":
		read = input.Rate
	case "script":
		read = readScriptMS
	}
	n, err := read(value)
	switch {
	case name == "script" && err != nil:
		return whyScript
	case name == "script":
		next.scriptMS = n
	case err != nil || n > maxRate:
		return whyLimit
	case name == "commands":
		next.commands = n
	case name == "bytes":
		next.bytes = n
	case name == "clients":
		next.clients = n
	case name == "disk" && n < 100:
		next.disk = n
	default:
		return whyLimit
	}
	u.Quota = next
	if next.rules() == nil {
		u.Quota = nil
	}
	return ""
}

// readScriptMS reads the value of limit:script. It rounds up to milliseconds.
func readScriptMS(value string) (int64, error) {
	d, err := input.Duration(value)
	if err == nil && d > time.Minute {
		err = strconv.ErrRange
	}
	return (d + time.Millisecond - 1).Milliseconds(), err
}

// rules returns the rules that make q.
func (q *Quota) rules() (words []string) {
	if q == nil {
		return nil
	}
	if q.commands > 0 {
		words = append(words, fmt.Sprintf("%scommands=%d", limitRule, q.commands))
	}
	if q.bytes > 0 {
		words = append(words, fmt.Sprintf("%sbytes=%d", limitRule, q.bytes))
	}
	if q.clients > 0 {
		words = append(words, fmt.Sprintf("%sclients=%d", limitRule, q.clients))
	}
	if q.disk > 0 {
		words = append(words, fmt.Sprintf("%sdisk=%d", limitRule, q.disk))
	}
	if q.scriptMS > 0 {
		words = append(words, fmt.Sprintf("%s=%dms", scriptRule, q.scriptMS))
	}
	return words
}

// ScriptMS returns for about how many milliseconds the scripts of one call may work, or zero without such a limit.
func (q *Quota) ScriptMS() int {
	if q == nil {
		return 0
	}
	return int(q.scriptMS)
}

// Clients reports whether a user who has n clients on a node may have one more.
func (q *Quota) Clients(n int64) bool { return q == nil || q.clients == 0 || n < q.clients }

// Fills reports whether the user may not run cmd while the fullest disk of the cluster is used to some
// percent, because cmd needs room. Deliveries need little, so they go on until half of the room beyond the limit is gone.
func (q *Quota) Fills(cmd *command.Command, used int64) bool {
	switch {
	case q.disk == 0:
		return false
	case cmd.NeedsRoom():
		return q.Low(used)
	}
	return command.Delivers[cmd.Name] && q.Scarce(used)
}

// Low reports whether used, the percentage of the fullest disk that is taken, is above the user's limit.
func (q *Quota) Low(used int64) bool { return q.disk != 0 && used > q.disk }

// Scarce reports whether used is more than halfway from the user's limit to 100: above 85 for a limit of 70.
func (q *Quota) Scarce(used int64) bool { return q.disk != 0 && used > (q.disk+100)/2 }

// ScarceSince reports whether the disks are [Quota.Scarce] at now, and since when all calls of it have found them so.
func (q *Quota) ScarceSince(now, used int64) (since int64, scarce bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if scarce = q.Scarce(used); scarce != q.scarce {
		q.scarce, q.scarceSince = scarce, now
	}
	return q.scarceSince, scarce
}

// Reserve is Take for a command that waits instead of being refused. It returns how long after now the command may run.
func (q *Quota) Reserve(now int64, bytes int) (wait time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	spend(&q.commandsWhole, now, 1, q.commands)
	wait = time.Duration(max(q.commandsWhole, q.bytesWhole, now+second) - now - second)
	spend(&q.bytesWhole, now, bytes, q.bytes)
	return wait
}

// Take takes a command of some bytes from the allowance that is left at now, in nanoseconds. If nothing is left, it
// takes nothing and returns the limit that was reached: "commands" or "bytes". A command may have more
// bytes than are left; then the next ones are refused for longer.
func (q *Quota) Take(now int64, bytes int) (reached string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.commands > 0 && max(q.commandsWhole-now, 0)+second/q.commands > second:
		return "commands"
	case q.bytes > 0 && q.bytesWhole-now >= second:
		return "bytes"
	}
	spend(&q.commandsWhole, now, 1, q.commands)
	spend(&q.bytesWhole, now, bytes, q.bytes)
	return ""
}

// TakeReply takes the bytes of a reply, also if they are more than are left.
func (q *Quota) TakeReply(now int64, bytes int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	spend(&q.bytesWhole, now, bytes, q.bytes)
}

// spend moves whole by the time in which a limit allows n.
func spend(whole *int64, now int64, n int, limit int64) {
	if limit > 0 {
		*whole = max(*whole, now) + min(int64(n), math.MaxUint32)*second/limit
	}
}
