package router

import (
	"context"
	"fmt"
	"slices"
	"time"

	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/internal/pubsub"
)

// clientLine returns the line of a subcommand of CLIENT.
func clientLine(usage string, arity int, flags command.Flags, since, summary string, run handler) line {
	return serverLine(usage, arity, flags|command.NoScript, since, summary, run).inCategories(categories(flags, "connection")...)
}

// clientLines are CLIENT and its subcommands: here those about the connection itself,
// in clientListLines those about other connections, and in trackingLines those about
// caching.
func clientLines() []line {
	own := []line{
		clientLine("id", 2, 0, "5.0.0", "Tells this connection's number, which no other connection of the node has.", runClientID),
		clientLine("getname", 2, 0, "2.6.9", "Tells which name this connection was given.", runClientGetName),
		clientLine("setname connection-name", 3, 0, "2.6.9", "Names this connection, for CLIENT LIST.", runClientSetName),
		clientLine("setinfo attr:(LIB-NAME libname | LIB-VER libver)", 4, 0, "7.2.0",
			"Notes which client library this connection uses, or its version.", runClientSetInfo),
		clientLine("no-touch enabled:(ON|OFF)", 3, 0, "7.2.0", "Accepted; Millrace keeps no access times.", runOnOff),
		clientLine("reply on_off_skip:(ON|OFF|SKIP)", 3, 0, "3.2.0", "Turns replies to this connection off, and on again.", runClientReply),
		helpLine("5.0.0", clientHelp).inCategories(categories(0, "connection")...),
	}
	return []line{container("client", "connection", "2.4.0", "Commands about client connections.",
		slices.Concat(own, clientListLines(), trackingLines())...)}
}

// clientHelp is the reply to CLIENT HELP.
var clientHelp = []string{
	"CLIENT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
	"CACHING (YES|NO)",
	"    Refused: no invalidations are sent, so nothing may be cached.",
	"GETREDIR",
	"    Answers 0 with tracking on and -1 without: invalidations go nowhere else.",
	"GETNAME",
	"    Tells the name that CLIENT SETNAME gave to this connection.",
	"ID",
	"    Tells this connection's number.",
	"INFO",
	"    Shows this connection as CLIENT LIST does.",
	"KILL <ip:port>",
	"    Ends the connection that comes from <ip:port>.",
	"KILL <option> <value> [<option> <value> [...]]",
	"    Ends the connections that match every option:",
	"    * ADDR <ip:port>, LADDR <ip:port>, ID <id>, TYPE <type>, USER <name>, MAXAGE <seconds>, SKIPME (YES|NO)",
	"LIST [TYPE <type>] [ID <id> ...]",
	"    Shows the connections to this node, or in a numbered database those to all nodes, one a line.",
	"NO-EVICT (ON|OFF)",
	"    Closes this connection after the others when clients hold too much memory.",
	"NO-TOUCH (ON|OFF)",
	"    Accepted without effect.",
	"PAUSE <timeout> [WRITE|ALL]",
	"    Holds back all commands, or just writes, of this node's clients for <timeout> milliseconds.",
	"REPLY (ON|OFF|SKIP)",
	"    Sends no replies to this connection any more (OFF), or none to the next command (SKIP).",
	"SETINFO <option> <value>",
	"    Notes a fact about the client, for CLIENT LIST:",
	"    * LIB-NAME: the name of its library.",
	"    * LIB-VER: the version of its library.",
	"SETNAME <name>",
	"    Names this connection <name>.",
	"TRACKING (ON|OFF) [OPTIN] [NOLOOP]",
	"    Accepted without effect: no invalidations are sent. Other modes are refused.",
	"TRACKINGINFO",
	"    Tells which mode of tracking this connection asked for.",
	"UNBLOCK <clientid> [TIMEOUT|ERROR]",
	"    Ends the blocking call of another connection, as if its time were over or with an error.",
	"UNPAUSE",
	"    Ends a pause at once.",
	"HELP",
	"    Shows this list.",
}

// maxClientName bounds the bytes of the names that a client gives to its connection and to its
// library, because the node keeps them and shows them in CLIENT LIST and the slow log.
const maxClientName = 1024

var textLongName = fmt.Sprintf("ERR Names of clients and libraries have at most %d bytes", maxClientName)

const textBadName = "ERR Client names cannot contain spaces, newlines or special characters."

// nameRefusal returns the error for a name that a connection cannot have, or "".
func nameRefusal(name []byte) string {
	switch {
	case !plainWord(name):
		return textBadName
	case len(name) > maxClientName:
		return textLongName
	}
	return ""
}

// CLIENT ID
func runClientID(c *conn, q *request, _ [][]byte) { c.answer(q, resp.Int(int64(c.session.id))) }

// CLIENT GETNAME
func runClientGetName(c *conn, q *request, _ [][]byte) {
	name := c.session.name
	if name == "" {
		c.answer(q, resp.Null())
		return
	}
	c.answer(q, resp.BulkString(name))
}

// CLIENT SETNAME connection-name
func runClientSetName(c *conn, q *request, argv [][]byte) {
	if refused := nameRefusal(argv[2]); refused != "" {
		c.refuse(q, refused)
		return
	}
	c.session.update(func(s *session) { s.name = string(argv[2]) })
	c.answer(q, resp.OK)
}

// CLIENT SETINFO LIB-NAME|LIB-VER value
func runClientSetInfo(c *conn, q *request, argv [][]byte) {
	attr := string(cut(argv[2], maxEcho))
	isName := command.IsWord(argv[2], "LIB-NAME")
	if !isName && !command.IsWord(argv[2], "LIB-VER") {
		c.refuse(q, "ERR Unrecognized option '"+attr+"'")
		return
	}
	if !plainWord(argv[3]) {
		c.refuse(q, "ERR "+attr+" cannot contain spaces, newlines or special characters.")
		return
	}
	if len(argv[3]) > maxClientName {
		c.refuse(q, textLongName)
		return
	}
	c.session.update(func(s *session) {
		if isName {
			s.libName = string(argv[3])
		} else {
			s.libVer = string(argv[3])
		}
	})
	c.answer(q, resp.OK)
}

// CLIENT NO-EVICT ON|OFF
func runClientNoEvict(c *conn, q *request, argv [][]byte) {
	on := command.IsWord(argv[2], "ON")
	if !on && !command.IsWord(argv[2], "OFF") {
		c.refuse(q, textSyntax)
		return
	}
	c.pipe.account(func(m *memUsage) { m.noEvict = on })
	c.answer(q, resp.OK)
}

// CLIENT NO-TOUCH ON|OFF
func runOnOff(c *conn, q *request, argv [][]byte) {
	if !command.IsWord(argv[2], "ON") && !command.IsWord(argv[2], "OFF") {
		c.refuse(q, textSyntax)
		return
	}
	c.answer(q, resp.OK)
}

// CLIENT REPLY ON|OFF|SKIP
func runClientReply(c *conn, q *request, argv [][]byte) {
	switch {
	case command.IsWord(argv[2], "ON"):
		c.session.mute, q.mute = muteNone, false
	case command.IsWord(argv[2], "OFF"):
		c.session.mute, q.mute = muteAll, true
	case command.IsWord(argv[2], "SKIP"):
		if c.session.mute != muteAll {
			c.session.mute = muteSkipNext
		}
		q.mute = true
	default:
		c.refuse(q, textSyntax)
		return
	}
	c.answer(q, resp.OK)
}

// clientListLines are the subcommands of CLIENT that show or steer other connections.
func clientListLines() []line {
	return []line{
		clientLine("list [TYPE normal_master_replica_pubsub:(NORMAL|MASTER|REPLICA|PUBSUB)] [ID id:(client-id:int...)]", -2, command.Admin, "2.4.0",
			"Shows the connections, one a line.", runClientList).
			costs("O(N log N) for N connections.").tips("nondeterministic_output").history(
			"2.8.12 Each connection is shown with an `id`.",
			"5.0.0 `TYPE` picks connections by kind.",
			"6.0.0 The `user` is shown.",
			"6.2.0 `ID` picks connections by number; `redir`, `laddr`, `tot-mem`, `argv-mem` are new in each line.",
			"7.0.0 `resp`, `multi-mem`, `rbs`, `rbp` are new in each line.",
			"7.0.3 `ssub` is new in each line.",
			"7.2.0 `lib-name` and `lib-ver` are new in each line.",
			"7.4.0 `watch` is new in each line.",
			"8.0.0 `io-thread` is new in each line."),
		clientLine("info", 2, 0, "6.2.0", "Shows this connection as CLIENT LIST does.", runClientInfo).tips("nondeterministic_output"),
		clientLine("kill filter:(ip:port | new-format:([ID client-id:int]|[TYPE normal_master_slave_pubsub:(NORMAL|MASTER|SLAVE|REPLICA|PUBSUB)]|[USER username]|[ADDR ip:port]|[LADDR ip:port]|[SKIPME yes/no]|[MAXAGE maxage:int])...)", -3, command.Admin, "2.4.0",
			"Ends the connections that match.", runClientKill).
			costs("O(N) for N connections to this node.").history(
			"2.8.12 Takes pairs of an option and its value.",
			"2.8.12 `ID` picks a connection by its number.",
			"3.2.0 `TYPE` takes `master`.",
			"5.0.0 `TYPE` takes `replica`, and still the older word `slave`.",
			"6.2.0 `LADDR` picks by the address that was connected to.",
			"7.4.0 `MAXAGE` picks by age."),
		clientLine("unblock client-id:int timeout_error:[TIMEOUT|ERROR]", -3, command.Admin, "5.0.0",
			"Ends the blocking call of another connection.", runClientUnblock),
		clientLine("no-evict enabled:(ON|OFF)", 3, command.Admin, "7.0.0", "Closes this connection after the others when clients hold too much memory.", runClientNoEvict),
		clientLine("pause timeout:int mode:[WRITE|ALL]", -3, command.Admin, "2.9.50", "Holds back the commands of this node's clients.", runClientPause).history(
			"6.2.0 `WRITE` holds back writes alone."),
		clientLine("unpause", 2, command.Admin, "6.2.0", "Lets the commands of this node's clients run again.", runClientUnpause),
	}
}

// CLIENT INFO
func runClientInfo(c *conn, q *request, _ [][]byte) {
	c.answer(q, resp.Verbatim(c.describe()))
}

// typeFilter returns the filter for a type of clients. A client here has the type "pubsub" while it has a subscription, and
// otherwise "normal". ok is false for a word that is no type in Redis either.
func typeFilter(word []byte) (f clientFilter, ok bool) {
	for _, t := range []string{"normal", "master", "replica", "slave", "pubsub"} {
		if command.IsWord(word, t) {
			return func(o *conn) bool {
				if o.session.subscriber.Load().Active() {
					return t == "pubsub"
				}
				return t == "normal"
			}, true
		}
	}
	return nil, false
}

// describe returns the connection's line of CLIENT LIST.
func (c *conn) describe() string {
	now, s, sock := c.r.now(), c.session, c.sock
	last := "NULL"
	if cmd := s.lastCmd.Load(); cmd != nil {
		last = cmd.Name
	}
	m, inFlight := c.pipe.usage()
	sub := s.subscriber.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	flags := ""
	for i, set := range []bool{sub.Active(), c.pipe.unblock.Load() != nil, s.queued.Load() >= 0, s.tracking.on, c.r.monitors.has(c.pipe), m.noEvict} {
		if set {
			flags += "PbxtOe"[i : i+1]
		}
	}
	if flags == "" {
		flags = "N"
	}
	return fmt.Sprintf("id=%d addr=%s laddr=%s fd=%d name=%s age=%d idle=%d flags=%s db=%d sub=%d psub=%d ssub=%d multi=%d watch=%d "+
		"qbuf=%d qbuf-free=0 argv-mem=%d multi-mem=%d rbs=0 rbp=0 obl=0 oll=%d omem=%d tot-mem=%d events=r cmd=%s user=%s redir=-1 resp=%d lib-name=%s lib-ver=%s "+
		"io-thread=0 tot-net-in=%d tot-net-out=%d tot-cmds=%d\n",
		s.id, sock.Addr, sock.LocalAddr, sock.FD, s.name, (now-s.created)/1e9, (now-c.pipe.lastSeen.Load())/1e9, flags, s.db,
		sub.Count(pubsub.Channel), sub.Count(pubsub.Pattern), sub.Count(pubsub.Sharded), s.queued.Load(), s.watching.Load(),
		m.readBytes+m.spooledBytes, m.inBytes, m.keptBytes, inFlight, m.outBytes, m.held()+m.subscribedBytes, last, s.as, s.proto, s.libName, s.libVer,
		sock.BytesIn.Load(), sock.BytesOut.Load(), s.commands.Load())
}

// CLIENT KILL addr, or CLIENT KILL option value …
//
// The older form with an address may end the connection that sends it. The form with
// options spares it unless SKIPME NO is among them.
func runClientKill(c *conn, q *request, argv [][]byte) {
	if len(argv) == 3 {
		c.killMatching(q, []clientFilter{func(o *conn) bool { return o.sock.Addr == string(argv[2]) }}, false, func(n int64) resp.Value {
			if n == 0 {
				return resp.Err("ERR No such client")
			}
			return resp.OK
		})
		return
	}
	if len(argv)%2 != 0 {
		c.refuse(q, textSyntax)
		return
	}
	skipMe := true
	var filters []clientFilter
	for i := 2; i < len(argv); i += 2 {
		opt, val := argv[i], argv[i+1]
		if command.IsWord(opt, "SKIPME") {
			skipMe = command.IsWord(val, "YES")
			if !skipMe && !command.IsWord(val, "NO") {
				c.refuse(q, textSyntax)
				return
			}
			continue
		}
		f, refused := c.r.killFilter(opt, val)
		if refused != "" {
			c.refuse(q, refused)
			return
		}
		filters = append(filters, f)
	}
	c.killMatching(q, filters, skipMe, resp.Int)
}

// A clientFilter reports whether a connection matches one option of CLIENT KILL.
type clientFilter func(*conn) bool

// killFilter returns the filter of an option with its value, or the text of a refusal.
func (r *Router) killFilter(opt, val []byte) (f clientFilter, refused string) {
	switch {
	case command.IsWord(opt, "ID"):
		id, ok := command.ParseInt(val)
		if !ok || id <= 0 {
			return nil, "ERR client-id should be greater than 0"
		}
		return func(o *conn) bool { return o.session.id == uint64(id) }, ""
	case command.IsWord(opt, "ADDR"):
		return func(o *conn) bool { return o.sock.Addr == string(val) }, ""
	case command.IsWord(opt, "LADDR"):
		return func(o *conn) bool { return o.sock.LocalAddr == string(val) }, ""
	case command.IsWord(opt, "TYPE"):
		ofType, ok := typeFilter(val)
		if !ok {
			return nil, "ERR Unknown client type '" + string(cut(val, maxEcho)) + "'"
		}
		return ofType, ""
	case command.IsWord(opt, "USER"):
		name := string(val)
		if r.access.users().Get(name) == nil {
			return nil, "ERR No such user '" + string(cut(val, maxEcho)) + "'"
		}
		return func(o *conn) bool { return o.session.userName() == name }, ""
	case command.IsWord(opt, "MAXAGE"):
		age, ok := command.ParseInt(val)
		switch {
		case !ok:
			return nil, "ERR maxage is not an integer or out of range"
		case age <= 0:
			return nil, "ERR maxage should be greater than 0"
		}
		return func(o *conn) bool { return (r.now()-o.session.created)/1e9 >= age }, ""
	}
	return nil, textSyntax
}

// killMatching ends the connections that match all filters, and answers q with the reply for their number.
// This connection ends after its reply, or not at all with skipMe.
func (c *conn) killMatching(q *request, filters []clientFilter, skipMe bool, reply func(n int64) resp.Value) {
	match := func(o *conn) bool { return !slices.ContainsFunc(filters, func(f clientFilter) bool { return !f(o) }) }
	var n int64
	if !skipMe && match(c) {
		q.last = true
		n++
	}
	c.inTurn(q, func() ([]byte, error) {
		others := slices.DeleteFunc(c.r.clients(), func(o *conn) bool { return o == c || !match(o) })
		for _, o := range others {
			if o.pipe.kill() {
				n++
			}
		}
		ctx, cancel := context.WithTimeout(c.r.ctx, c.r.lim.Patience)
		defer cancel()
		if !awaitKilled(ctx, others) {
			return nil, errWaitInDoubt
		}
		return encode(reply(n), q.proto), nil
	})
}

// CLIENT UNBLOCK client-id [TIMEOUT|ERROR]
func runClientUnblock(c *conn, q *request, argv [][]byte) {
	mode := unblockTimeout
	switch {
	case len(argv) > 4:
		c.refuse(q, "ERR wrong number of arguments for 'client|unblock' command")
		return
	case len(argv) == 4 && command.IsWord(argv[3], "ERROR"):
		mode = unblockError
	case len(argv) == 4 && !command.IsWord(argv[3], "TIMEOUT"):
		c.refuse(q, "ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
		return
	}
	id, ok := command.ParseInt(argv[2])
	if !ok {
		c.refuse(q, textNotInt)
		return
	}
	c.inTurn(q, func() ([]byte, error) { return q.count(c.r.unblockClient(uint64(id), mode)) })
}

// CLIENT PAUSE timeout [WRITE|ALL]
func runClientPause(c *conn, q *request, argv [][]byte) {
	all := true
	switch {
	case len(argv) > 4:
		c.refuse(q, badSubcommand(argv))
		return
	case len(argv) == 4 && command.IsWord(argv[3], "WRITE"):
		all = false
	case len(argv) == 4 && !command.IsWord(argv[3], "ALL"):
		c.refuse(q, "ERR CLIENT PAUSE mode must be WRITE or ALL")
		return
	}
	ms, refused := parseTimeout(argv[2])
	if refused != "" {
		c.refuse(q, refused)
		return
	}
	c.r.pausing.Begin(time.Duration(min(ms, maxPauseMS))*time.Millisecond, all)
	c.answer(q, resp.OK)
}

// maxPauseMS bounds a pause: five minutes, so that a typing error cannot take a node away for long.
const maxPauseMS = 5 * 60 * 1000

// CLIENT UNPAUSE
func runClientUnpause(c *conn, q *request, _ [][]byte) {
	c.r.pausing.Stop()
	c.answer(q, resp.OK)
}
