package router

import (
	"fmt"
	"strconv"
	"time"

	"millrace/internal/protocol/acl"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// categories are the ACL categories of a command of the router, in Redis's order.
func categories(flags command.Flags, group string) []string {
	var out []string
	if flags&command.Admin != 0 {
		out = append(out, "admin")
	}
	if flags&command.Fast != 0 {
		out = append(out, "fast")
	} else {
		out = append(out, "slow")
	}
	if flags&command.Admin != 0 {
		out = append(out, "dangerous")
	}
	if group != "" {
		out = append(out, group)
	}
	return out
}

// anyTime are the flags of most commands about the connection: they run at any time, but
// not in a script.
const anyTime = command.NoScript | command.Loading | command.Stale | command.Fast

// connectionLines are the commands about the connection itself.
func connectionLines() []line {
	cmd := func(usage string, arity int, flags command.Flags, since, summary string, run handler) line {
		return line{cmd: command.Command{
			Name: usage, Arity: arity, Flags: flags, Categories: categories(flags, "connection"),
			Since: since, Summary: summary, Complexity: "O(1)", Group: "connection",
		}, run: run}
	}
	const loadingFast = command.Loading | command.Stale | command.Fast
	return []line{
		cmd("ping [message]", -1, command.Fast, "1.0.0", "Answers PONG, or the message.", runPing),
		cmd("echo message", 2, loadingFast, "1.0.0", "Answers the message.", runEcho),
		cmd("hello arguments:[protover:int [AUTH username_password:(username password)] [SETNAME clientname]]", -1, anyTime|command.NoAuth, "6.0.0",
			"Chooses the protocol, and may log in and name the connection.", runHello).history(
			"6.2.0 Without a version it only describes the connection."),
		cmd("auth [username] password", -2, anyTime|command.NoAuth, "1.0.0", "Logs in.", runAuth).history(
			"6.0.0 Takes a user's name before the password."),
		cmd("select index:int", 2, loadingFast, "1.0.0", "Chooses a database: 0, which is sharded, or 1 to 15, each of which is one slot.", runSelect),
		cmd("quit", -1, anyTime|command.NoAuth, "1.0.0", "Ends the connection after its reply.", runQuit),
		cmd("reset", 1, anyTime|command.NoAuth, "6.2.0", "Makes the connection as new.", runReset),
		cmd("readonly", 1, loadingFast, "3.0.0",
			"Allows this connection's reads to be answered by a replica of this node, which may be behind.", runReadOnly).inGroup("cluster"),
		cmd("readwrite", 1, loadingFast, "3.0.0",
			"Sends this connection's reads to the leader again.", runReadWrite).inGroup("cluster"),
		cmd("asking", 1, command.Fast, "3.0.0", "Accepted; Millrace sends no ASK.", runAsking).inGroup("cluster"),
	}
}

// PING [message]
func runPing(c *conn, q *request, argv [][]byte) {
	switch n := len(argv); {
	case n <= 2 && c.session.onlyListens():
		c.answer(q, listeningPong(argv))
	case n == 1:
		c.answer(q, resp.Simple("PONG"))
	case n == 2:
		c.answer(q, resp.Bulk(argv[1]))
	default:
		c.refuse(q, "ERR wrong number of arguments for 'ping' command")
	}
}

// ECHO message
func runEcho(c *conn, q *request, argv [][]byte) { c.answer(q, resp.Bulk(argv[1])) }

// QUIT
func runQuit(c *conn, q *request, _ [][]byte) {
	q.last = true
	c.answer(q, resp.OK)
}

// RESET makes the connection as new. An open transaction is dropped.
func runReset(c *conn, q *request, _ [][]byte) {
	c.r.monitors.remove(c.pipe)
	c.dropSubscriptions()
	c.session.reset()
	c.pipe.expectStale(false)
	c.scope.asCluster.Store(false)
	c.use(c.firstDatabase())
	c.pipe.account(func(m *memUsage) { m.noEvict = false })
	q.mute, q.proto = false, 2
	c.answer(q, resp.Simple("RESET"))
}

// READONLY: reads may be stale from now on, if this node has a replica.
func runReadOnly(c *conn, q *request, _ [][]byte) {
	c.session.readOnly = true
	c.scope.asCluster.Store(true)
	c.pipe.expectStale(true)
	c.answer(q, resp.OK)
}

// READWRITE ends READONLY.
func runReadWrite(c *conn, q *request, _ [][]byte) {
	c.session.readOnly = false
	c.pipe.expectStale(false)
	c.answer(q, resp.OK)
}

// ASKING follows a redirection in Redis Cluster. Millrace sends no ASK.
func runAsking(c *conn, q *request, _ [][]byte) {
	c.scope.asCluster.Store(true)
	c.answer(q, resp.OK)
}

const (
	textWrongPass = "WRONGPASS invalid username-password pair or user is disabled."
	textNoPass    = "ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?"
	textHelloAuth = "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time"
)

// maxAuthFailures is how many wrong passwords a connection may try before it is closed, so
// that every ten guesses cost a connection.
const maxAuthFailures = 10

// AUTH [username] password
func runAuth(c *conn, q *request, argv [][]byte) {
	user := []byte(acl.Default)
	switch {
	case len(argv) > 3:
		c.refuse(q, textSyntax)
		return
	case len(argv) == 3:
		user = argv[1]
	case c.r.access.users().Get(acl.Default).NoPass:
		c.refuse(q, textNoPass)
		return
	}
	if refusal := c.session.login(q, user, argv[len(argv)-1]); refusal != "" {
		c.refuse(q, refusal)
		return
	}
	q.withNext = q.closes && c.in.hasMore()
	c.answer(q, resp.OK)
}

// HELLO [protover [AUTH username password] [SETNAME clientname]]
func runHello(c *conn, q *request, argv [][]byte) {
	h, refused := parseHello(argv, c.session.proto)
	switch {
	case refused != "":
		c.refuse(q, refused)
		return
	case q.inExec && h.proto != c.session.proto:
		c.refuse(q, "ERR HELLO cannot change the protocol version in a transaction")
		return
	}
	if h.user != nil {
		refused = c.session.login(q, h.user, h.pass)
	}
	if refused == "" && !c.session.authed {
		refused = textHelloAuth
	}
	if refused != "" {
		c.refuse(q, refused)
		return
	}
	c.session.update(func(s *session) {
		s.proto = h.proto
		if h.named {
			s.name = h.name
		}
	})
	q.proto = h.proto
	fields := []resp.Value{
		resp.BulkString("server"), resp.BulkString("redis"),
		resp.BulkString("version"), resp.BulkString(RedisVersion),
		resp.BulkString("proto"), resp.Int(int64(h.proto)),
		resp.BulkString("id"), resp.Int(int64(c.session.id)),
		resp.BulkString("mode"), resp.BulkString(c.scope.mode()),
	}
	if !c.sock.SentinelOnly {
		fields = append(fields, resp.BulkString("role"), resp.BulkString("master"))
	}
	reply := resp.Map(append(fields, resp.BulkString("modules"), resp.Array())...)
	c.hub().SetProto(c.session.subscriber.Load(), h.proto, func() { c.answer(q, reply) })
}

// hello holds the words of a HELLO.
type hello struct {
	proto      uint8
	user, pass []byte // nil without AUTH
	name       string
	named      bool // with SETNAME, whose name may be empty
}

// parseHello reads the words of a HELLO. Without a version, the protocol stays proto.
func parseHello(argv [][]byte, proto uint8) (h hello, refused string) {
	h.proto = proto
	if len(argv) > 1 {
		n, ok := command.ParseInt(argv[1])
		switch {
		case !ok:
			return h, "ERR Protocol version is not an integer or out of range"
		case n != 2 && n != 3:
			return h, "NOPROTO unsupported protocol version"
		}
		h.proto = uint8(n)
	}
	for i := 2; i < len(argv); i++ {
		switch left := len(argv) - 1 - i; {
		case command.IsWord(argv[i], "AUTH") && left >= 2:
			h.user, h.pass = argv[i+1], argv[i+2]
			i += 2
		case command.IsWord(argv[i], "SETNAME") && left >= 1:
			if refused := nameRefusal(argv[i+1]); refused != "" {
				return h, refused
			}
			h.name, h.named = string(argv[i+1]), true
			i++
		default:
			return h, "ERR Syntax error in HELLO option '" + string(cut(argv[i], maxEcho)) + "'"
		}
	}
	return h, ""
}

// plainWord reports whether w has only printable ASCII without blanks, so that CLIENT LIST
// can show it.
func plainWord(w []byte) bool {
	for _, b := range w {
		if b < '!' || b > '~' {
			return false
		}
	}
	return true
}

// timeNow is TIME's reply: seconds, and microseconds of the second.
func timeNow() resp.Value {
	now := time.Now()
	return resp.Array(resp.BulkString(strconv.FormatInt(now.Unix(), 10)),
		resp.BulkString(fmt.Sprint(now.Nanosecond()/1000)))
}
