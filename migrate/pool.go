package migrate

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/internal/base/tick"
	"millrace/internal/format/database"
	"millrace/kv"
	"millrace/resp"
)

const (
	// connections is the number of keys that are worked on at once.
	connections = 32
	// slotConnections is the number of slots whose commands are applied at once. Their transactions are small, and mostly wait.
	slotConnections = 256
	// patience is how long work is repeated while a node or a leader is away.
	patience = time.Minute
)

// Server connects to Redis or to Millrace. The connection ends with ctx.
type Server func(ctx context.Context) (*admin.Conn, error)

// pool keeps connections to a server until ctx ends.
type pool struct {
	ctx    context.Context
	server Server
	idle   chan *admin.Conn
	// outageLog, if set, makes the pool wait for the server without an end. It gets a warning whenever patience has run out.
	outageLog *slog.Logger
}

func newPool(ctx context.Context, s Server) *pool {
	return &pool{ctx: ctx, server: s, idle: make(chan *admin.Conn, slotConnections)}
}

// with calls use with a connection, and again with a new one after an error that may pass. So use must be safe to repeat.
func (p *pool) with(use func(*admin.Conn) error) error {
	err := p.try(use)
	for since := time.Now(); admin.Passing(err); err = p.try(use) {
		if time.Since(since) > patience {
			if p.outageLog == nil {
				break
			}
			p.outageLog.Warn("the cluster takes no writes, and the import waits for it", "error", err)
			since = time.Now()
		}
		if !tick.Sleep(p.ctx, 200*time.Millisecond) {
			break
		}
	}
	return err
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
	if p.scansOneNode() {
		return p.scanSlots(match, visit)
	}
	options := []string{"COUNT", "1000", "MATCH", string(match)}
	if kind != "" {
		options = append(options, "TYPE", kind)
	}
	return p.eachPage([]string{"SCAN"}, options, func(keys []resp.Value) error { return visit(texts(keys)) })
}

// eachPage calls visit with each page of SCAN, or of a command like it. The cursor stands between command and options.
func (p *pool) eachPage(command, options []string, visit func(page []resp.Value) error) error {
	for cursor := ""; cursor != "0"; {
		v, err := p.do(slices.Concat(command, []string{cmp.Or(cursor, "0")}, options)...)
		if err != nil {
			return err
		}
		cursor = admin.Plain(v.Elems[0])
		if err := visit(v.Elems[1].Elems); err != nil {
			return err
		}
	}
	return nil
}

// scansOneNode reports whether the server is Millrace with the keyspace-scope node, in which SCAN leaves out the shards that other nodes lead.
func (p *pool) scansOneNode() bool {
	if about, _ := p.info("millrace"); about["cluster_id"] == "" {
		return false
	}
	if about, _ := p.info("cluster"); about["cluster_enabled"] == "0" { // a numbered database
		return false
	}
	v, _ := p.do("CONFIG", "GET", "keyspace-scope") // a user may lack the right
	return field(v, "keyspace-scope") == "node"
}

// scanSlots is scan for such a server. It asks for the keys of each slot.
func (p *pool) scanSlots(match Pattern, visit func(keys []string) error) error {
	const slotsAtOnce = 64
	for first := 0; first < kv.Slots; first += slotsAtOnce {
		questions := make([][]string, slotsAtOnce)
		for i := range questions {
			questions[i] = []string{"CLUSTER", "GETKEYSINSLOT", strconv.Itoa(first + i), strconv.Itoa(math.MaxInt32)}
		}
		slots, err := p.doAll(questions...)
		for i := 0; err == nil && i < len(slots); i++ {
			err = visit(slices.DeleteFunc(texts(slots[i].Elems), func(key string) bool { return !match.has(key) || database.Of([]byte(key)) != 0 }))
		}
		if err != nil {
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
	// A page has up to pageRows, and about pageBytes if its rows are as large as those of the page before.
	pageRows  = 1000
	pageBytes = 256 << 10
)

// replyBytes returns about the size of a reply, which is above zero.
func replyBytes(v resp.Value) int {
	n := 8 + len(v.Str)
	for _, e := range v.Elems {
		n += replyBytes(e)
	}
	return n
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
