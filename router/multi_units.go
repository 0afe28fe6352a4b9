package router

import (
	"strings"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/format/ownerror"
	"millrace/router/fanout"
	"millrace/router/internal/execplan"
	"millrace/stream/protocol"
)

// refuseUnits refuses a transaction over several shards if one of its XADDs has a number in the wrong unit. The shard of that
// XADD would refuse it too, but could not undo the other parts.
func (r *Router) refuseUnits(p *execplan.Plan) error {
	if r.level != nil && r.level() < level.WrongUnitsAreRefused {
		return nil
	}
	nowMS := time.Now().UnixMilli()
	for i := range p.Cmds {
		c := &p.Cmds[i]
		if c.Cmd.Name != "xadd" {
			continue
		}
		if refusal := protocol.RefuseUnitsOfAdd(c.Argv, nowMS); refusal != nil {
			return fanout.Refusal(textExecRefused + strings.TrimPrefix(string(refusal.Str), "ERR "))
		}
	}
	return nil
}

// refuseUnitsOutOfRange refuses a transaction in any database if a number is in the wrong unit, and out of range too. No shard
// sees that command, so none would undo the others.
func (r *Router) refuseUnitsOutOfRange(queue []queued) error {
	if r.level != nil && r.level() < level.WrongUnitsAreRefused {
		return nil
	}
	for i := range queue {
		it := &queue[i]
		if it.cmd.Name != "xadd" && it.cmd.Name != "xgroup|cfgset" && it.cmd.Name != "xsched|set" {
			continue
		}
		if refusal := refusalOf(it.cmd, it.argv); refusal != nil && ownerror.IsWrongUnit(refusal.Str) {
			return fanout.Refusal(textExecRefused + strings.TrimPrefix(string(refusal.Str), "ERR "))
		}
	}
	return nil
}
