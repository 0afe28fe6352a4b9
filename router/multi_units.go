package router

import (
	"strings"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/service/fanout"
	"millrace/internal/state/streams"
)

// refuseUnits refuses a transaction over several shards if one of its XADDs has a number in the wrong unit. The shard of that
// XADD would refuse it too, but could not undo the other parts.
func (r *Router) refuseUnits(p *execPlan) error {
	if r.level != nil && r.level() < level.WrongUnitsAreRefused {
		return nil
	}
	nowMS := time.Now().UnixMilli()
	for i := range p.cmds {
		c := &p.cmds[i]
		if c.cmd.Name != "xadd" {
			continue
		}
		if refusal := streams.RefuseUnitsOfAdd(c.argv, nowMS); refusal != nil {
			return fanout.Refusal(textExecRefused + strings.TrimPrefix(string(refusal.Str), "ERR "))
		}
	}
	return nil
}
