package lua

import (
	"strings"

	"millrace/resp"
)

// The levels of redis.log, and the flags of redis.set_repl.
const (
	logDebug, logVerbose, logNotice, logWarning = 0, 1, 2, 3
	replNone, replAOF, replReplica, replAll     = 0, 1, 2, 3
)

func redisLibrary() value {
	return library{
		"call":               nativeValue(redisCall),
		"pcall":              nativeValue(redisPCall),
		"error_reply":        nativeValue(redisErrorReply),
		"status_reply":       nativeValue(redisStatusReply),
		"sha1hex":            nativeValue(redisSHA1Hex),
		"setresp":            nativeValue(redisSetResp),
		"log":                nativeValue(redisLog),
		"set_repl":           nativeValue(redisSetRepl),
		"replicate_commands": nativeValue(func(m *machine, _ args) { m.push(trueValue) }),
		"breakpoint":         nativeValue(func(m *machine, _ args) { m.push(falseValue) }),
		"debug":              nativeValue(func(*machine, args) {}),

		"LOG_DEBUG":    intValue(logDebug),
		"LOG_VERBOSE":  intValue(logVerbose),
		"LOG_NOTICE":   intValue(logNotice),
		"LOG_WARNING":  intValue(logWarning),
		"REPL_NONE":    intValue(replNone),
		"REPL_AOF":     intValue(replAOF),
		"REPL_SLAVE":   intValue(replReplica),
		"REPL_REPLICA": intValue(replReplica),
		"REPL_ALL":     intValue(replAll),

		// Scripts can store these, so they change only with a feature level.
		"REDIS_VERSION":     stringValue("8.6.3"),
		"REDIS_VERSION_NUM": intValue(0x080603),
	}.freeze()
}

func redisCall(m *machine, a args) {
	reply := m.command(a)
	v := m.fromReply(&reply)
	if reply.IsErr() {
		m.throw(v)
	}
	m.push(v)
}

func redisPCall(m *machine, a args) {
	reply := m.command(a)
	m.push(m.fromReply(&reply))
}

// command has the host run the command that a spells.
func (m *machine) command(a args) resp.Value {
	if len(a) == 0 {
		return resp.Err("ERR Please specify at least one argument for this redis lib call")
	}
	size := 0
	for _, v := range a {
		n := numberTextBytes
		if s, ok := v.asString(); ok {
			n = len(s)
		} else if !v.isNumber() {
			return resp.Err("ERR Lua redis lib command arguments must be strings or integers")
		}
		m.alloc(valueBytes + n)
		size += n
	}
	argv, text := make([][]byte, len(a)), make([]byte, 0, size)
	for i, v := range a {
		start := len(text)
		if s, ok := v.asString(); ok {
			text = append(text, s...)
		} else if v.num == 0 && !m.level3 {
			text = append(text, '0') // also for -0, which no command takes for an integer
		} else {
			text = resp.AppendDouble(text, v.num) // with all digits
		}
		argv[i] = text[start:len(text):len(text)]
	}
	m.settle()
	m.inHost = true
	reply, err := m.host.Call(argv)
	m.inHost = false
	if err != nil {
		m.abort(err)
	}
	m.free(len(a)*valueBytes + size)
	if reply.Kind == resp.KindRaw {
		return decode(&reply) // it may be an error
	}
	return reply
}

// errorTable returns {err = text}.
func (m *machine) errorTable(text string) value { return m.newRecord(keyErr, m.newString(text)) }

// refuse raises an error of the redis library, which is a table and has no position.
func (m *machine) refuse(text string) { m.throw(m.errorTable(text)) }

const errReplyArguments = "ERR wrong number or type of arguments"

// redisErrorReply takes the first word of its text for the error's code, and gives a single
// word the code ERR.
func redisErrorReply(m *machine, a args) {
	text, ok := a.at(0).asString()
	if !ok || len(a) != 1 {
		text = errReplyArguments
	}
	m.alloc(len(text))
	code, message, found := strings.Cut(strings.TrimPrefix(text, "-"), " ")
	if !found {
		code, message = "ERR", code
	}
	m.push(m.errorTable(code + " " + strings.Trim(message, "\r\n")))
}

func redisStatusReply(m *machine, a args) {
	if _, ok := a.at(0).asString(); !ok || len(a) != 1 {
		m.push(m.errorTable(errReplyArguments))
		return
	}
	m.push(m.newRecord(keyOK, a[0]))
}

func redisSHA1Hex(m *machine, a args) {
	const digestBytes = 128 // also stands for the time of the last block
	if len(a) != 1 {
		m.refuse("ERR wrong number of arguments")
	}
	s, _ := m.toString(a[0])
	m.alloc(len(s) + digestBytes)
	m.push(m.newString(sha1Hex([]byte(s))))
}

func redisSetResp(m *machine, a args) {
	if len(a) != 1 {
		m.refuse("ERR redis.setresp() requires one argument.")
	}
	f, _ := m.toNumber(a[0])
	version := truncate(f)
	if version != 2 && version != 3 {
		m.refuse("ERR RESP version must be 2 or 3.")
	}
	m.resp3 = version == 3
}

// redisLog checks its arguments and writes nothing. Every replica would repeat the line, and
// again when it replays its log.
func redisLog(m *machine, a args) {
	if len(a) < 2 {
		m.refuse("ERR redis.log() requires two arguments or more.")
	}
	f, ok := m.toNumber(a[0])
	if !ok {
		m.refuse("ERR First argument must be a number (log level).")
	}
	if level := truncate(f); level < logDebug || level > logWarning {
		if m.level3 {
			m.refuse("ERR Invalid debug level.")
		}
		m.refuse("ERR Invalid log level.")
	}
}

// redisSetRepl checks its argument and changes nothing, because every replica runs the script.
func redisSetRepl(m *machine, a args) {
	if len(a) != 1 {
		if m.level3 {
			m.refuse("ERR redis.set_repl() requires two arguments.")
		}
		m.refuse("ERR redis.set_repl() requires one argument.")
	}
	if f, _ := m.toNumber(a[0]); truncate(f)&^replAll != 0 {
		m.refuse("ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.")
	}
}
