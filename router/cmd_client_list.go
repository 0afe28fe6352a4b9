package router

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"millrace/internal/base/limit"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/router/traffic"
)

// In a numbered database, CLIENT LIST has the clients of all nodes, because dashboards find their workers with it.
// Those of other nodes follow the node's own, and their lines end with the field node.

// maxClientListPart bounds the bytes that another node adds: about 20,000 clients.
const maxClientListPart = 8 << 20

var errClientListPart = resp.Err(fmt.Sprintf("ERR The clients of another node take more than %d MiB of CLIENT LIST; "+
	"choose some with TYPE or ID, or ask each node in database 0", maxClientListPart>>20))

// CLIENT LIST [TYPE type] [ID id …]
func runClientList(c *conn, q *request, argv [][]byte) {
	options := argv[2:]
	switch pick, refusal := listFilter(options); {
	case refusal != "":
		c.refuse(q, refusal)
	case q.db == 0 || q.inExec || c.r.clientParts == nil:
		c.answer(q, resp.Verbatim(c.r.describeClients(pick)))
	case len(options) > limit.ClientListWords:
		c.refuse(q, fmt.Sprintf("ERR The command has more than %d arguments; send it in parts", limit.ClientListWords))
	default:
		words := make([]string, len(options))
		for i, w := range options {
			words[i] = string(w)
		}
		c.serially(q, func() ([]byte, error) { return q.listAllClients(pick, words) })
	}
}

// listAllClients runs a CLIENT LIST over all nodes, in the writer. words are the options from which pick was made.
func (q *request) listAllClients(pick clientFilter, words []string) ([]byte, error) {
	r := q.c.r
	ctx, cancel := context.WithTimeout(r.ctx, r.lim.Patience)
	defer cancel()
	parts := r.clientParts(ctx, words)
	if parts.IsErr() {
		return nil, fanout.Refusal(parts.Str)
	}
	list := []byte(r.describeClients(pick))
	for _, part := range parts.Elems {
		for _, lines := range part.Elems {
			switch {
			case lines.IsErr():
				return nil, fanout.Refusal(lines.Str)
			case len(list)+len(lines.Str) > r.outputHard():
				return nil, errOutput
			}
			list = append(list, lines.Str...)
		}
	}
	return encode(resp.Verbatim(string(list)), q.proto), nil
}

// ClientListPart returns this node's part of the CLIENT LIST of another node: an array with the lines as one string, or with
// a refusal. words are the options of the command.
func (r *Router) ClientListPart(words []string) resp.Value {
	options := make([][]byte, len(words))
	for i, w := range words {
		options[i] = []byte(w)
	}
	pick, refusal := listFilter(options)
	if refusal != "" {
		return resp.Array(resp.Err(refusal))
	}
	var lines []byte
	for _, o := range r.pickClients(pick) {
		if lines = fmt.Appendf(lines, "%s node=%.8s\n", strings.TrimSuffix(o.describe(), "\n"), r.self); len(lines) > maxClientListPart {
			return resp.Array(errClientListPart)
		}
	}
	return resp.Array(resp.Bulk(lines))
}

// ClientLines returns the lines of CLIENT LIST for all clients of this node.
func (r *Router) ClientLines() string { return r.describeClients(func(*conn) bool { return true }) }

// Traffic returns the commands and bytes of this node's clients and users.
func (r *Router) Traffic() *traffic.Ledger { return r.access.traffic }

// listFilter returns the filter for the options of CLIENT LIST, or the text of a refusal.
func listFilter(options [][]byte) (f clientFilter, refusal string) {
	switch {
	case len(options) == 0:
		return func(*conn) bool { return true }, ""
	case len(options) == 2 && command.IsWord(options[0], "TYPE"):
		ofType, ok := typeFilter(options[1])
		if !ok {
			return nil, "ERR Unknown client type '" + string(cut(options[1], maxEcho)) + "'"
		}
		return ofType, ""
	case len(options) > 1 && command.IsWord(options[0], "ID"):
		ids := make(map[uint64]bool, len(options)-1)
		for _, w := range options[1:] {
			id, ok := command.ParseInt(w)
			if !ok {
				return nil, "ERR Invalid client ID"
			}
			ids[uint64(id)] = true // no connection has a negative number
		}
		return func(o *conn) bool { return ids[o.session.id] }, ""
	}
	return nil, textSyntax
}

// pickClients returns the living clients of this node that match, the oldest first.
func (r *Router) pickClients(pick clientFilter) []*conn {
	picked := slices.DeleteFunc(r.clients(), func(o *conn) bool { return !pick(o) || o.pipe.isDead() })
	slices.SortFunc(picked, func(a, b *conn) int { return cmp.Compare(a.session.id, b.session.id) })
	return picked
}

// describeClients returns the lines of the clients of this node that match.
func (r *Router) describeClients(pick clientFilter) string {
	var b strings.Builder
	for _, o := range r.pickClients(pick) {
		b.WriteString(o.describe())
	}
	return b.String()
}
