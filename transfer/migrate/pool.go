package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/resp"
	"millrace/transfer/keyscan"
)

const (
	// connections is the number of keys that are worked on at once.
	connections = 32
	// slotConnections is the number of slots whose commands are applied at once. Their transactions are small, and mostly wait.
	slotConnections = 256
)

// Server connects to Redis or to Millrace. The connection ends with ctx.
type Server func(ctx context.Context) (*admin.Conn, error)

// pool keeps connections to a server until ctx ends.
type pool struct {
	ctx    context.Context
	server Server
	idle   chan *admin.Conn
	// outageLog, if set, makes the pool wait for the server without an end. It gets a warning whenever admin.RetryTimeout has run out.
	outageLog *slog.Logger
}

func newPool(ctx context.Context, s Server) *pool {
	return &pool{ctx: ctx, server: s, idle: make(chan *admin.Conn, slotConnections)}
}

// with calls use with a connection, and again with a new one after an error that may pass. So use must be safe to repeat.
func (p *pool) with(use func(*admin.Conn) error) error {
	again := func(err error) bool { return admin.Passing(err) && !tooLarge(err) }
	for {
		err := admin.Persist(p.ctx, again, func() error { return p.try(use) })
		if p.outageLog == nil || !again(err) || p.ctx.Err() != nil {
			return err
		}
		p.outageLog.Warn("the cluster takes no writes, and the import waits for it", "error", err)
	}
}

// tooLarge reports whether a reply was beyond the bound of the connection, or of a node of Millrace.
func tooLarge(err error) bool {
	fault, ok := errors.AsType[*resp.ProtocolError](err)
	return ok && strings.HasPrefix(fault.Text, "reply of more than") || admin.Refused(err, "ERR the reply would take more than")
}

// try calls use once. It closes the connection after an error, because a transaction may be open on it.
func (p *pool) try(use func(*admin.Conn) error) (err error) {
	var c *admin.Conn
	select {
	case c = <-p.idle:
	default:
		if c, err = p.server(p.ctx); err != nil {
			return err
		}
	}
	if err = use(c); err == nil {
		select {
		case p.idle <- c:
			return nil
		default:
		}
	}
	c.Close()
	return err
}

// closeIdle closes the connections that are not in use.
func (p *pool) closeIdle() {
	for {
		select {
		case c := <-p.idle:
			c.Close()
		default:
			return
		}
	}
}

// do runs a command that is safe to repeat.
func (p *pool) do(words ...string) (v resp.Value, err error) {
	err = p.with(func(c *admin.Conn) error {
		v, err = c.Do(words...)
		return err
	})
	return v, err
}

// doAll runs commands that are safe to repeat, in one round trip. It returns the first refusal as an error.
func (p *pool) doAll(commands ...[]string) (replies []resp.Value, err error) {
	err = p.with(func(c *admin.Conn) error {
		replies, err = c.Pipeline(commands...)
		return cmp.Or(err, firstRefusal(replies))
	})
	return replies, err
}

// info returns a section of INFO.
func (p *pool) info(section string) (fields info, err error) {
	err = p.with(func(c *admin.Conn) error {
		fields, err = readInfo(c, section)
		return err
	})
	return fields, err
}

// scan calls visit with each page of the keys that match. A page may be empty. With a kind, it may leave out keys of other types.
func (p *pool) scan(match Pattern, kind string, visit func(keys []string) error) error {
	if oneNode, _ := keyscan.SeesOneNode(p.do); oneNode { // a user may lack the right to ask
		return keyscan.BySlots(p.doAll, match.has, visit)
	}
	options := []string{"COUNT", "1000", "MATCH", string(match)}
	if kind != "" {
		options = append(options, "TYPE", kind)
	}
	for cursor := ""; cursor != "0"; {
		v, err := p.do(slices.Concat([]string{"SCAN", cmp.Or(cursor, "0")}, options)...)
		if err != nil {
			return err
		}
		cursor = admin.Plain(v.Elems[0])
		if err := visit(texts(v.Elems[1].Elems)); err != nil {
			return err
		}
	}
	return nil
}

// eachKey calls visit with the keys that match, several at a time. It leaves out position keys.
func (p *pool) eachKey(match Pattern, visit func(key string) error) error {
	return p.eachScanned(match, "", visit)
}

// eachStream is eachKey for streams. It may visit other keys too.
func (p *pool) eachStream(match Pattern, visit func(key string) error) error {
	return p.eachScanned(match, "stream", visit)
}

func (p *pool) eachScanned(match Pattern, kind string, visit func(key string) error) error {
	g, ctx := errgroup.WithContext(p.ctx)
	g.SetLimit(connections)
	err := p.scan(match, kind, func(keys []string) error {
		for _, key := range keys {
			if ctx.Err() == nil && !strings.HasPrefix(key, positionPrefix) {
				g.Go(func() error { return visit(key) })
			}
		}
		return ctx.Err()
	})
	return cmp.Or(g.Wait(), err)
}

func texts(values []resp.Value) []string {
	out := make([]string, len(values))
	for i, v := range values {
		out[i] = string(v.Str)
	}
	return out
}

func firstRefusal(replies []resp.Value) error {
	for _, v := range replies {
		if v.IsErr() {
			return admin.Refusal(v.Str)
		}
	}
	return nil
}

const (
	// A batch has up to pageRows, and about pageBytes.
	pageRows  = 1000
	pageBytes = 256 << 10
	// firstRows is the size of the first page of a list or a collection.
	firstRows = 16
)

// page asks for count rows, and for fewer as long as the reply is too large. It returns the count of the last question.
func (p *pool) page(count int, ask func(count int) []string) (resp.Value, int, error) {
	for {
		v, err := p.do(ask(count)...)
		if count == 1 || !tooLarge(err) {
			return v, count, err
		}
		count = max(count/4, 1)
	}
}

// field returns a value in a row of XINFO as text. It is empty if the server does not have it.
func field(row resp.Value, name string) string { return admin.Plain(admin.Field(row, name)) }

// errVanished stands for the refusals that vanished knows.
var errVanished error = admin.Refusal("ERR no such key")

// vanished reports whether a command was refused because its key has expired, or a client has deleted the key or its group.
func vanished(err error) bool {
	return admin.Refused(err, "ERR no such key", "ERR The XGROUP subcommand requires the key to exist", "WRONGTYPE", "NOGROUP")
}

// keyError puts the name of a key before err, unless err is nil or begins with that name.
func keyError(key string, err error) error {
	if err == nil {
		return nil
	}
	prefix := fmt.Sprintf("key %v: ", admin.Text(key))
	if strings.HasPrefix(err.Error(), prefix) {
		return err
	}
	return fmt.Errorf("%s%w", prefix, err)
}
