package admin

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"millrace/resp"
)

// Refusal is an error reply.
type Refusal string

// Error returns the reply in a form that is safe on a terminal. A reply may quote a name that another client has chosen.
func (r Refusal) Error() string {
	text := strings.TrimPrefix(string(r), "ERR ")
	if visible(text) {
		return text
	}
	return strconv.Quote(text)
}

// Refused reports whether err is an error reply that begins with one of prefixes.
func Refused(err error, prefixes ...string) bool {
	r, ok := errors.AsType[Refusal](err)
	return ok && slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(string(r), p) })
}

// NeedsTLS is the reply of a port with TLS to a client without.
const NeedsTLS = "ERR This port is for clients with TLS"

// ErrInDoubt is wrapped by the error of a change that may have been made.
var ErrInDoubt = errors.New("the outcome is unknown: look before you repeat")

// ErrNoReply is wrapped by the error of a command whose reply could not be read. The Conn is useless then.
var ErrNoReply = errors.New("no reply in the Redis protocol")

// Passing reports whether err is likely to go away: a node or a leader is missing, or busy. The command may have been done.
func Passing(err error) bool {
	_, network := errors.AsType[*net.OpError](err)
	return network || errors.Is(err, ErrNoReply) || Refused(err, "CLUSTERDOWN", "TRYAGAIN", "OVERLOADED", "INDOUBT")
}

// Conn sends commands to a node in RESP2, one at a time. It repeats none, unless Reconnect was called.
type Conn struct {
	// Brief makes the methods that return entries, groups or consumers shorten them; see brief.go.
	Brief bool

	nc      net.Conn
	in      *bufio.Reader
	replies *resp.ValueReader
	unhook  func() bool
	out     []byte // empty; its array serves each pipeline

	redial   *redialer // nil without Reconnect
	database string    // of the last SELECT
}

// NewConn takes over nc, and closes it when ctx ends. A reply may have maxBytes; 0 is the default of package resp.
//
// If nc has a method Permit(words []string) error, each command outside a pipeline is sent only if that returns nil.
func NewConn(ctx context.Context, nc net.Conn, maxBytes int) *Conn {
	in := bufio.NewReader(nc)
	return &Conn{nc: nc, in: in, replies: resp.NewValueReader(in, maxBytes), unhook: context.AfterFunc(ctx, func() { nc.Close() })}
}

// Addr returns the address of the node.
func (c *Conn) Addr() string { return c.nc.RemoteAddr().String() }

// Close closes the connection.
func (c *Conn) Close() {
	c.unhook()
	c.nc.Close()
}

// Do runs a command. An error reply is returned as a Refusal.
func (c *Conn) Do(words ...string) (resp.Value, error) { return c.exchange(words, c.readValue) }

func (c *Conn) readValue() (resp.Value, error) { return c.replies.ReadValue() }

// permitter is a connection that knows beforehand which commands the node would refuse.
type permitter interface{ Permit(words []string) error }

func (c *Conn) exchange(words []string, read func() (resp.Value, error)) (v resp.Value, err error) {
	err = c.Repeat(func() error {
		v, err = c.exchangeOnce(words, read)
		return err
	})
	return v, err
}

func (c *Conn) exchangeOnce(words []string, read func() (resp.Value, error)) (v resp.Value, err error) {
	if p, ok := c.nc.(permitter); ok {
		if err := p.Permit(words); err != nil {
			return resp.Value{}, err
		}
	}
	if _, err = c.nc.Write(AppendCommand(nil, words...)); err == nil {
		v, err = read()
	}
	switch {
	case err != nil:
		c.nc.Close() // the rest of this reply must not answer the next command
		return resp.Value{}, fmt.Errorf("%w (%w)", ErrNoReply, err)
	case v.IsErr():
		return resp.Value{}, Refusal(v.Str)
	case len(words) == 2 && words[0] == "SELECT":
		c.database = words[1]
	}
	return v, nil
}

// AppendCommand appends a command in the protocol's form.
func AppendCommand(b []byte, words ...string) []byte {
	b = resp.AppendArrayLen(b, len(words))
	for _, w := range words {
		b = resp.AppendBulk(b, []byte(w))
	}
	return b
}

// Pipeline sends commands together, and returns their replies, which must be small. Error replies are among them.
func (c *Conn) Pipeline(commands ...[]string) ([]resp.Value, error) {
	replies := make([]resp.Value, len(commands))
	err := c.write(commands)
	for i := 0; err == nil && i < len(replies); i++ {
		replies[i], err = c.replies.ReadValue()
	}
	if err != nil {
		c.nc.Close()
		return nil, fmt.Errorf("%w (%w)", ErrNoReply, err)
	}
	return replies, nil
}

// writeBytes is the size from which on the commands of a pipeline are written, so that a long one needs little memory.
const writeBytes = 64 << 10

// write sends commands.
func (c *Conn) write(commands [][]string) error {
	const framing = 16 // is enough for the length and the line ends of a word, or of a command
	out := c.out
	for i, words := range commands {
		size := framing * (1 + len(words))
		for _, w := range words {
			size += len(w)
		}
		out = AppendCommand(slices.Grow(out, size), words...)
		if len(out) >= writeBytes || i == len(commands)-1 {
			if _, err := c.nc.Write(out); err != nil {
				return err
			}
			out = out[:0]
		}
	}
	if cap(out) <= 2*writeBytes {
		c.out = out
	}
	return nil
}

// Change is Do for a command that changes something. Without a clear answer, its error wraps ErrInDoubt.
func (c *Conn) Change(words ...string) (resp.Value, error) {
	v, err := c.exchangeOnce(words, c.readValue)
	if errors.Is(err, ErrNoReply) || Refused(err, "INDOUBT") {
		err = fmt.Errorf("%w: %w", ErrInDoubt, err)
	}
	return v, err
}

// Operate runs a subcommand of MILLRACE, and stores its JSON in result.
func (c *Conn) Operate(result any, words ...string) error {
	v, err := c.Do(append([]string{"MILLRACE"}, words...)...)
	if err != nil {
		return err
	}
	return json.Unmarshal(v.Str, result)
}

// at returns element i of an array, or null.
func at(v resp.Value, i int) resp.Value {
	if i >= len(v.Elems) {
		return resp.Null()
	}
	return v.Elems[i]
}

// Field returns the value of a name in an array of names and values, or null.
func Field(v resp.Value, name string) resp.Value {
	for i := 0; i < len(v.Elems); i += 2 {
		if string(v.Elems[i].Str) == name {
			return at(v, i+1)
		}
	}
	return resp.Null()
}

// each converts the elements of an array. The result is not nil, so that it is [] in JSON.
func each[T any](v resp.Value, convert func(resp.Value) T) []T {
	out := make([]T, len(v.Elems))
	for i, e := range v.Elems {
		out[i] = convert(e)
	}
	return out
}

// Plain returns a reply as one text: a number, a string, or the elements of an array with commas.
func Plain(v resp.Value) string {
	switch v.Kind {
	case resp.KindInt:
		return strconv.FormatInt(v.Int, 10)
	case resp.KindArray:
		return strings.Join(each(v, Plain), ",")
	}
	return string(v.Str)
}

// Strings runs a command that answers an array of strings.
func (c *Conn) Strings(words ...string) ([]string, error) {
	v, err := c.Do(words...)
	return each(v, Plain), err
}
