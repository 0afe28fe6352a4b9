package router

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"sync"

	"millrace/internal/base/level"
	"millrace/internal/format/database"
	"millrace/internal/lang/lua"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/state/script"
)

// evalLines are the commands that run a script.
func evalLines() []line {
	const cost = "What the script does, up to the parameter script-budget."
	return []line{
		callLine("eval script", "2.6.0", "Runs a Lua script as one step, and keeps it for EVALSHA.", runEval).costs(cost),
		callLine("eval_ro script", "7.0.0", "Runs a Lua script that may only read.", runEval).costs(cost),
		callLine("evalsha sha1", "2.6.0", "Runs a kept script, named by its SHA-1.", runEval).costs(cost),
		callLine("evalsha_ro sha1", "7.0.0", "Runs a kept script that may only read.", runEval).costs(cost),
	}
}

// callLine returns the line of a command that calls a script or a function with keys and arguments.
func callLine(usage, since, summary string, run handler) line {
	l := scriptLine(usage+" numkeys:int [key...] [arg...]", -3, 0, since, summary, run).inGroup("scripting").with(command.Stale | command.MovableKeys)
	l.cmd.Keys = command.Keys{Count: 2, Every: 1, Access: "RW access update"}
	if strings.Contains(usage, "_ro ") {
		l = l.with(command.ReadOnly)
		l.cmd.Keys.Access = "RO access"
	}
	return l
}

// runsScript reports whether cmd is EVAL, EVALSHA or one of their _RO forms.
func runsScript(cmd *command.Command) bool { return strings.HasPrefix(cmd.Name, "eval") }

// managesScripts reports whether cmd reads or changes the scripts that a shard keeps.
func managesScripts(cmd *command.Command) bool {
	return cmd.Name == "script|load" || cmd.Name == "script|exists" || cmd.Name == "script|flush"
}

// mayWrite reports whether a command may change data. As in Redis, the commands of scripts lack the flag.
func mayWrite(cmd *command.Command) bool {
	switch cmd.Name {
	case "eval", "evalsha", "script|load", "script|flush":
		return true
	}
	return cmd.Is(command.Write)
}

// EVAL, EVALSHA and their _RO forms. All of them are writes to the shard, which keeps the script.
func runEval(c *conn, q *request, argv [][]byte) {
	n, _ := script.KeyCount(argv)
	shard, err := c.scriptShard(q, argv[3:3+n])
	if err != nil {
		c.fail(q, err)
		return
	}
	argv, refusal := c.scriptCall(q, q.cmd, argv)
	if refusal != "" {
		c.refuse(q, refusal)
		return
	}
	c.single(q, shard, call.Write, argv)
}

// keylessSlotOf returns the slot whose shard runs the scripts of a database that have no keys. Database 0 also has one such
// slot, so that an EVALSHA finds the script of an earlier EVAL.
func keylessSlotOf(db database.Number) uint16 {
	if db == 0 {
		return 0
	}
	return db.Slot()
}

// scriptShard returns the shard that runs a script with these keys.
func (c *conn) scriptShard(q *request, keys [][]byte) (uint32, error) {
	if len(keys) == 0 {
		return c.r.locateSlot(keylessSlotOf(q.db))
	}
	return c.r.oneSlot(keys)
}

// scriptCall returns the command with which a shard runs a client's script, or a refusal. It has the rules that the user has now.
func (c *conn) scriptCall(q *request, cmd *command.Command, argv [][]byte) (_ [][]byte, refusal string) {
	bySHA := strings.HasPrefix(cmd.Name, "evalsha")
	if bySHA && (len(argv[1]) != shaDigits || c.r.beforeScripts()) {
		return nil, string(script.ErrNoScript.Str)
	}
	refusal = c.r.refuseScripts(cmd)
	if _, e := script.KeyCount(argv); refusal == "" && e != nil {
		refusal = string(e.Str)
	}
	if refusal == "" && !bySHA {
		refusal = c.r.syntax.check(argv[1])
	}
	if refusal != "" {
		return nil, refusal
	}
	context := script.Context{ReadOnly: cmd.Is(command.ReadOnly), NoTakes: q.noTakes}
	u := c.session.user
	context.LimitMS = u.Quota.ScriptMS()
	if !u.Unlimited() {
		context.Permissions, context.User = u.Permissions(), u.Name
	}
	if u.Quota != nil {
		switch percent, _ := c.r.diskUsedFor(q); {
		case u.Quota.Scarce(percent):
			context.Room = script.RoomScarce
		case u.Quota.Low(percent):
			context.Room = script.RoomLow
		}
	}
	return context.Call(argv, bySHA), ""
}

const shaDigits = 40

// sealScript gives a queued command about scripts the words for its shard, or a refusal. It leaves other commands alone.
func (c *conn) sealScript(q *request, it *queued) {
	if it.cmd.Group != "scripting" || it.denied != "" {
		return
	}
	var argv [][]byte
	kind := call.Write
	switch {
	case runsScript(it.cmd):
		argv, it.denied = c.scriptCall(q, it.cmd, it.argv)
	case managesScripts(it.cmd) && !c.r.beforeScripts():
		argv, kind, it.denied = c.r.storeCall(it.cmd, it.argv)
	default:
		return
	}
	if it.denied == "" {
		it.argv, it.sealed, it.slot = argv, kind, keylessSlotOf(q.db)
	}
}

// beforeScripts reports whether the cluster is known to be below the feature level of scripts. Then no script is kept.
func (r *Router) beforeScripts() bool {
	return r.level != nil && r.awaitLevel() && r.level() < level.Scripts
}

// refuseScripts returns the refusal of cmd while the cluster is below the feature level of scripts, or "".
func (r *Router) refuseScripts(cmd *command.Command) string {
	switch {
	case !r.awaitLevel():
		return textNoSlot
	case r.beforeScripts():
		return fmt.Sprintf("ERR '%s' needs feature level %d, and the cluster is at %d: see millrace cluster upgrade", cmd.Name, level.Scripts, r.level())
	}
	return ""
}

// syntaxCheck keeps scripts that do not compile out of the log. It remembers the good ones, because some clients send
// the whole script with each call.
type syntaxCheck struct {
	compiling sync.Mutex // lets one connection compile at a time, because a compilation may take 20 MB

	mu   sync.Mutex // guards good
	good map[[sha256.Size]byte]struct{}
}

// maxGoodScripts bounds the scripts that a syntaxCheck remembers. At this number it forgets all.
const maxGoodScripts = 4096

// check returns the refusal of a script, or "".
func (s *syntaxCheck) check(source []byte) string {
	sum := sha256.Sum256(source)
	s.mu.Lock()
	_, known := s.good[sum]
	s.mu.Unlock()
	if known {
		return ""
	}
	s.compiling.Lock()
	defer s.compiling.Unlock()
	if _, err := lua.Compile(source); err != nil {
		return err.Error()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.good == nil || len(s.good) >= maxGoodScripts {
		s.good = make(map[[sha256.Size]byte]struct{})
	}
	s.good[sum] = struct{}{}
	return ""
}
