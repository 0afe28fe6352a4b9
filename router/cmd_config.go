package router

import (
	"cmp"
	"slices"
	"strings"

	"millrace/internal/base/level"
	"millrace/internal/format/op"
	"millrace/internal/protocol/acl"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/router/internal/redact"
	"millrace/router/internal/slowlog"
	"millrace/state"
	"millrace/stream/protocol"
)

// configLines are CONFIG and its subcommands.
func configLines() []line {
	return []line{container("config", "server", "2.0.0", "Commands about the settings of the server.",
		serverLine("get parameter:(parameter)...", -3, operator, "2.0.0", "Shows settings whose names match, with their values.", runConfigGet).
			costs("O(N*M) for N settings and M patterns.").history(
			"7.0.0 Takes several patterns in one call."),
		serverLine("set parameter_value:(parameter value)...", -4, operator, "2.0.0", "Changes settings while the server runs.", runConfigSet).
			costs("O(N*M) for N settings and M shards.").history(
			"7.0.0 Takes several settings in one call."),
		serverLine("resetstat", 2, operator, "2.0.0", "Starts the counters of INFO from zero.", runConfigResetStat),
		serverLine("rewrite", 2, operator, "2.8.0", "Refused: Millrace does not write its configuration file.",
			refusal("ERR The server is running without a config file")),
		helpLine("5.0.0", configHelp),
	)}
}

var configHelp = []string{
	"CONFIG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
	"GET <pattern>",
	"    Shows the settings whose names match the <pattern>, with their values.",
	"SET <directive> <value>",
	"    Changes the setting <directive> to <value>: stream-* and requirepass in the whole cluster,",
	"    others on this node until it stops.",
	"RESETSTAT",
	"    Starts the counters of INFO from zero.",
	"REWRITE",
	"    Refused.",
	"HELP",
	"    Shows this list.",
}

// CONFIG GET pattern …
//
// The stream-* parameters are in the state of every shard, where CONFIG SET puts them;
// they are read from the first shard.
func runConfigGet(c *conn, q *request, argv [][]byte) {
	// asked reports whether a word asks for the parameter with a name. A word that is the
	// name itself is answered as the client wrote it, as in Redis: PORT stays PORT.
	asked := func(name string) (as resp.Value, ok bool) {
		for _, w := range argv[2:] {
			if command.IsWord(w, name) {
				return resp.Bulk(w), true
			}
			if matches(w, name) {
				return resp.BulkString(name), true
			}
		}
		return as, false
	}
	var out []resp.Value
	for i := range parameters {
		p := &parameters[i]
		if as, ok := asked(p.name); ok {
			out = append(out, as, resp.BulkString(c.valueOf(p)))
		}
	}
	isAsked := func(name string) bool {
		_, ok := asked(name)
		return ok
	}
	switch {
	case !slices.ContainsFunc(state.SettingNames(), isAsked):
		c.answer(q, resp.Map(out...))
		return
	case q.inExec:
		c.refuse(q, textConfigInExec)
		return
	case !c.r.awaitShards():
		c.refuse(q, textNoSlot)
		return
	}
	first, read := c.r.topology().Shards()[0].ID, op.Settings()
	if c.r.level != nil && c.r.level() >= level.LargerScriptBudget {
		read = append(read, []byte("UPGRADED"))
	}
	c.send(q, func(q *request, r round) ([]byte, error) {
		v, err := r[0].value()
		for i := 0; i+1 < len(v.Elems); i += 2 {
			if as, ok := asked(string(v.Elems[i].Str)); ok {
				out = append(out, as, v.Elems[i+1])
			}
		}
		return encode(resp.Map(out...), q.proto), err
	}, newCall(first, call.Read, read))
}

// valueOf returns the value of a parameter as the connection sees it.
func (c *conn) valueOf(p *parameter) string {
	if p.name == "cluster-enabled" && c.scope.standalone() {
		return "no"
	}
	return p.get(c.r)
}

const textConfigInExec = "ERR CONFIG asks the shards for the stream-* parameters, which is not allowed in a transaction"

// CONFIG SET parameter value …
//
// All values are checked before any is set. The stream-* parameters become one record in
// every shard. If a shard fails, the reply is its error, the other shards keep the new
// values, and the client may send the same command again. The parameters of this node are
// set after that, because setting them cannot fail.
func runConfigSet(c *conn, q *request, argv [][]byte) {
	if len(argv)%2 != 0 {
		c.refuse(q, textSyntax)
		return
	}
	if len(argv) == 4 && command.IsWord(argv[2], passwordSetting) && !q.inExec {
		c.setPassword(q, string(argv[3]))
		return
	}
	pairs := argv[2:]
	conditional := len(pairs) == 4 && command.IsWord(pairs[0], protocol.PoliciesSetting) && command.IsWord(pairs[2], ifPolicies)
	if conditional {
		pairs = pairs[:2]
	}
	changes, cmds, refusal := c.r.checkChanges(pairs)
	if refusal == "" { // the line is also an event for MILLRACE EVENTS
		c.r.log.Info("a user changes settings", "user", c.session.user.Name, "change", strings.Join(slowlog.Shortened(redact.Secrets(argv))[2:], " "))
	}
	switch {
	case refusal != "":
		c.refuse(q, refusal)
	case len(cmds) == 0:
		c.r.apply(changes)
		c.answer(q, resp.OK)
	case q.inExec:
		c.refuse(q, textConfigInExec)
	case !c.r.awaitShards():
		c.refuse(q, textNoSlot)
	case conditional:
		c.replacePolicies(q, argv[5], cmds[0][2])
	default:
		c.setEverywhere(q, changes, cmds)
	}
}

// checkChanges checks the pairs of a CONFIG SET. It returns the changes on this node, and
// the commands for every shard.
func (r *Router) checkChanges(pairs [][]byte) (changes []change, cmds [][][]byte, refusal string) {
	failed := func(name, fault string) string {
		return "ERR CONFIG SET failed (possibly related to argument '" + name + "') - " + fault
	}
	names := make([]string, 0, len(pairs)/2)
	for i := 0; i < len(pairs); i += 2 {
		name := strings.ToLower(string(cut(pairs[i], maxEcho)))
		p := parameterNamed(name)
		switch {
		case p == nil && !slices.Contains(state.SettingNames(), name):
			return nil, nil, "ERR Unknown option or number of arguments for CONFIG SET - '" + string(cut(pairs[i], maxEcho)) + "'"
		case p != nil && p.immutable:
			return nil, nil, failed(name, "can't set immutable config")
		case slices.Contains(names, name):
			return nil, nil, failed(name, "duplicate parameter")
		}
		names = append(names, name)
	}
	for i, name := range names {
		value := pairs[2*i+1]
		p := parameterNamed(name)
		if p == nil {
			argv := op.Setting(name, value)
			cmd, _ := state.Lookup(argv)
			if e := cmd.Check(argv); e != nil {
				if name == protocol.PoliciesSetting { // a number in the wrong unit may be out of range too
					e = cmp.Or(protocol.RefuseUnitsOfPolicies(value, nil), e)
				}
				return nil, nil, string(e.Str)
			}
			if name == "stream-policies" && !r.tiered && protocol.PoliciesNeedTier(string(value)) {
				return nil, nil, textNoTier
			}
			cmds = append(cmds, cmd.Resolved(argv))
			continue
		}
		ch, fault := p.check(r, string(value))
		if fault != "" {
			return nil, nil, failed(name, fault)
		}
		changes = append(changes, ch)
	}
	return changes, cmds, ""
}

// setPassword gives the default user a new password on all nodes. An empty one means that
// none is needed.
func (c *conn) setPassword(q *request, password string) {
	rules := []string{"resetpass", ">" + password}
	if password == "" {
		rules = []string{"nopass"}
	}
	c.setUser(q, acl.Default, rules)
}

func (r *Router) apply(changes []change) {
	for _, ch := range changes {
		ch(r.settings)
	}
}

// setEverywhere sends cmds to every shard as one record, then applies the changes on this
// node.
func (c *conn) setEverywhere(q *request, changes []change, cmds [][][]byte) {
	calls := c.r.everyShard(call.Write, nil)
	for i := range calls {
		calls[i].Cmds, calls[i].Multi = cmds, len(cmds) > 1
	}
	join := func(q *request, r round) ([]byte, error) {
		for _, j := range r.all {
			v, err := j.value()
			if at := slices.IndexFunc(v.Elems, resp.Value.IsErr); at >= 0 { // the shard has refused one of several settings
				err = fanout.Refusal(v.Elems[at].Str)
			}
			if err != nil {
				return nil, err
			}
		}
		c.r.apply(changes)
		return q.ok(nil)
	}
	text := suspectPolicies(cmds)
	if text == nil {
		c.send(q, join, calls...)
		return
	}
	c.serially(q, func() ([]byte, error) {
		if err := q.refuseNewUnits(text); err != nil {
			return nil, err
		}
		r, err := q.do(forever, calls...)
		if err != nil {
			return nil, err
		}
		return join(q, r)
	})
}

// CONFIG RESETSTAT
func runConfigResetStat(c *conn, q *request, _ [][]byte) {
	c.r.stats.reset()
	if f := c.r.resetStats; f != nil {
		f()
	}
	c.answer(q, resp.OK)
}
