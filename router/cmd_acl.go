package router

import (
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"millrace/internal/protocol/acl"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/fanout"
)

// aclLines are ACL and its subcommands. The cluster map keeps the users, so that all nodes
// know them; see users.go.
func aclLines() []line {
	sub := func(usage string, arity int, flags command.Flags, since, summary string, run handler) line {
		return serverLine(usage, arity, flags|command.NoScript, since, summary, run)
	}
	return []line{container("acl", "server", "6.0.0", "Commands about users and their permissions.",
		sub("whoami", 2, 0, "6.0.0", "Tells the user of this connection.",
			func(c *conn, q *request, _ [][]byte) { c.answer(q, resp.BulkString(c.session.userName())) }),
		sub("users", 2, command.Admin, "6.0.0", "Names the users.", runACLUsers),
		sub("list", 2, command.Admin, "6.0.0", "Shows the rules of all users.", runACLList),
		sub("cat [categoryname]", -2, 0, "6.0.0", "Names the categories of commands, or the commands of one.", runACLCat).
			costs("O(N log N) for N commands."),
		sub("getuser username", 3, command.Admin, "6.0.0", "Shows the permissions of a user.", runACLGetUser).history(
			"6.2.0 Patterns of Pub/Sub channels are shown.",
			"7.0.0 Selectors are shown, and patterns as the rules that made them."),
		sub("genpass [bits:int]", -2, 0, "6.0.0", "Makes up a random password.", runACLGenPass),
		sub("log operation:[count:int|RESET]", -2, command.Admin, "6.0.0", "Lists the last refused commands and logins of this node.", runACLLog).history(
			"7.2.0 Entries have a number and the times of their first and last refusal."),
		sub("dryrun username command [arg...]", -4, command.Admin, "7.0.0", "Tells whether a user may run a command, without running it.", runACLDryRun),
		sub("setuser username [rule...]", -3, command.Admin, "6.0.0", "Makes a user, or changes one, on all nodes.", runACLSetUser).
			costs("O(N) for N rules.").history(
			"6.2.0 Takes patterns of Pub/Sub channels.",
			"7.0.0 Takes selectors, and patterns of keys to read or to write."),
		sub("deluser username...", -3, command.Admin, "6.0.0", "Deletes users on all nodes and ends their connections.", runACLDelUser),
		sub("load", 2, command.Admin, "6.0.0", "Answers OK: users are always as the cluster keeps them.", runACLSaved),
		sub("save", 2, command.Admin, "6.0.0", "Answers OK: every change of a user is saved before its reply.", runACLSaved),
		helpLine("6.0.0", aclHelp),
	)}
}

var aclHelp = []string{
	"ACL <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
	"CAT [<category>]",
	"    Names the commands of <category>, or the categories.",
	"DELUSER <username> [<username> ...]",
	"    Deletes users on all nodes and ends their connections.",
	"DRYRUN <username> <command> [<arg> ...]",
	"    Tells whether a user may run a command, without running it.",
	"GETUSER <username>",
	"    Shows the permissions of a user.",
	"GENPASS [<bits>]",
	"    Makes up a random password of <bits> bits (default: 256).",
	"LIST",
	"    Shows the rules of all users.",
	"LOAD, SAVE",
	"    Answer OK: all nodes have the saved users.",
	"LOG [<count> | RESET]",
	"    Lists the last refused commands and logins of this node, or forgets them.",
	"SETUSER <username> <rule> [<rule> ...]",
	"    Makes a user, or changes one, on all nodes.",
	"USERS",
	"    Names the users.",
	"WHOAMI",
	"    Tells the user of this connection.",
	"HELP",
	"    Shows this list.",
}

// ACL USERS
func runACLUsers(c *conn, q *request, _ [][]byte) {
	var out []resp.Value
	for _, name := range c.r.access.users().Names() {
		out = append(out, resp.BulkString(name))
	}
	c.answer(q, resp.Array(out...))
}

// ACL LIST
func runACLList(c *conn, q *request, _ [][]byte) {
	users := c.r.access.users()
	var out []resp.Value
	for _, name := range users.Names() {
		out = append(out, resp.BulkString("user "+name+" "+users.Get(name).Rules()))
	}
	c.answer(q, resp.Array(out...))
}

// ACL SAVE, ACL LOAD
func runACLSaved(c *conn, q *request, _ [][]byte) { c.answer(q, resp.OK) }

// ACL SETUSER username [rule …]
func runACLSetUser(c *conn, q *request, argv [][]byte) {
	name := string(argv[2])
	switch {
	case strings.ContainsAny(name, " \t\n\v\f\r\x00"):
		c.refuse(q, "ERR Usernames can't contain spaces or null characters")
		return
	case q.inExec:
		c.refuse(q, "ERR ACL SETUSER is not allowed in a transaction")
		return
	}
	words := make([]string, len(argv)-3)
	for i, w := range argv[3:] {
		words[i] = string(w)
	}
	c.setUser(q, name, words)
}

// setUser answers q once all rules have been applied to the user with a name, which is made if
// it does not exist.
func (c *conn) setUser(q *request, name string, rules []string) {
	c.serially(q, func() ([]byte, error) {
		err := c.r.changeUsers(func(users *acl.Users) (map[string]string, error) {
			u := users.Get(name)
			if u == nil {
				u = acl.New(name)
			}
			next, err := u.Apply(c.r.table, rules)
			if err != nil {
				return nil, fanout.Refusal("ERR " + string(cut([]byte(err.Error()), maxRefusal)))
			}
			if err := c.r.refuseNewerRule(next); err != nil {
				return nil, err
			}
			if c.r.spreadsOwnPassword(u, rules) {
				return nil, errPassDiffers
			}
			return map[string]string{name: next.Rules()}, nil
		})
		return q.ok(err)
	})
}

var errPassDiffers = fanout.Refusal("ERR the password files of the nodes differ, and this change would give this node's password to all: " +
	"correct the file that millrace status names, or state the passwords with the rule resetpass")

// spreadsOwnPassword reports whether a change of u by rules would store this node's RequirePass, although other nodes have another.
func (r *Router) spreadsOwnPassword(u *acl.User, rules []string) bool {
	madeFromSetting := u == r.access.first
	statesPasswords := slices.ContainsFunc(rules, func(rule string) bool {
		return slices.Contains([]string{"reset", "resetpass", "nopass"}, strings.ToLower(rule))
	})
	return madeFromSetting && !statesPasswords && r.access.passDiffers != nil && r.access.passDiffers(r.ctx)
}

// refuseNewerRule returns a refusal if u has a rule that some nodes of the cluster may be unable to read.
func (r *Router) refuseNewerRule(u *acl.User) error {
	if r.level == nil {
		return nil
	}
	rule, needs := u.NewerRule(r.level())
	switch {
	case rule == "":
		return nil
	case !r.awaitLevel():
		return fanout.ErrNoShard
	case r.level() >= needs:
		return nil
	}
	return fanout.Refusal(fmt.Sprintf("ERR '%s' needs feature level %d, and the cluster is at %d: see millrace cluster upgrade", rule, needs, r.level()))
}

// maxRefusal is how long the refusal of a rule may be. It has Redis's text of 160 bytes, and
// the rule.
const maxRefusal = 1024

// ACL DELUSER username …
func runACLDelUser(c *conn, q *request, argv [][]byte) {
	for _, name := range argv[2:] {
		if string(name) == acl.Default {
			c.refuse(q, "ERR The 'default' user cannot be removed")
			return
		}
	}
	if q.inExec {
		c.refuse(q, "ERR ACL DELUSER is not allowed in a transaction")
		return
	}
	if own := c.session.userName(); slices.ContainsFunc(argv[2:], func(name []byte) bool { return string(name) == own }) {
		q.last = true
		c.session.update(func(s *session) { s.leaves = true })
	}
	c.serially(q, func() ([]byte, error) {
		deleted := map[string]string{}
		err := c.r.changeUsers(func(users *acl.Users) (map[string]string, error) {
			clear(deleted)
			for _, name := range argv[2:] {
				if users.Get(string(name)) != nil {
					deleted[string(name)] = ""
				}
			}
			return deleted, nil
		})
		return q.count(int64(len(deleted)), err)
	})
}

// ACL CAT [category]
func runACLCat(c *conn, q *request, argv [][]byte) {
	var out []resp.Value
	if len(argv) > 3 {
		c.refuse(q, badSubcommand(argv))
		return
	}
	if len(argv) == 2 {
		for _, cat := range acl.Categories {
			out = append(out, resp.BulkString(cat))
		}
		c.answer(q, resp.Array(out...))
		return
	}
	cat := strings.ToLower(string(cut(argv[2], maxEcho)))
	if !slices.Contains(acl.Categories, cat) {
		c.refuse(q, "ERR Unknown category '"+string(cut(argv[2], maxEcho))+"'")
		return
	}
	for _, cmd := range c.r.sorted() {
		if len(cmd.Subcommands) == 0 && slices.Contains(cmd.Categories, cat) {
			out = append(out, resp.BulkString(cmd.Name))
		}
		for _, s := range cmd.Subcommands {
			if slices.Contains(s.Categories, cat) {
				out = append(out, resp.BulkString(s.Name))
			}
		}
	}
	c.answer(q, resp.Array(out...))
}

// ACL GETUSER username
func runACLGetUser(c *conn, q *request, argv [][]byte) {
	u := c.r.access.users().Get(string(argv[2]))
	if u == nil {
		c.answer(q, resp.Null())
		return
	}
	text := resp.BulkString
	texts := func(words []string) []resp.Value {
		out := make([]resp.Value, len(words))
		for i, w := range words {
			out[i] = text(w)
		}
		return out
	}
	rules := func(s *acl.Selector) []resp.Value {
		return []resp.Value{text("commands"), text(s.Commands()), text("keys"), text(s.Keys()), text("channels"), text(s.Channels())}
	}
	selectors := make([]resp.Value, len(u.Selectors)-1)
	for i, s := range u.Selectors[1:] {
		selectors[i] = resp.Map(rules(s)...)
	}
	fields := append([]resp.Value{text("flags"), resp.Set(texts(u.Flags())...), text("passwords"), resp.Array(texts(u.Passwords)...)}, rules(u.Selectors[0])...)
	c.answer(q, resp.Map(append(fields, text("selectors"), resp.Array(selectors...))...))
}

// ACL GENPASS [bits]
func runACLGenPass(c *conn, q *request, argv [][]byte) {
	bits := 256
	switch len(argv) {
	case 2:
	case 3:
		n, ok := command.ParseInt(argv[2])
		if !ok {
			c.refuse(q, textNotInt)
			return
		}
		if n <= 0 || n > 4096 {
			c.refuse(q, "ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096")
			return
		}
		bits = int(n)
	default:
		c.refuse(q, badSubcommand(argv))
		return
	}
	digits := (bits + 3) / 4
	b := make([]byte, (digits+1)/2)
	_, _ = rand.Read(b) // never fails
	c.answer(q, resp.BulkString(hex.EncodeToString(b)[:digits]))
}

// ACL LOG [count|RESET]
func runACLLog(c *conn, q *request, argv [][]byte) {
	log, n := &c.r.access.denials, int64(-1)
	switch {
	case len(argv) > 3:
		c.refuse(q, badSubcommand(argv))
		return
	case len(argv) == 3 && command.IsWord(argv[2], "RESET"):
		log.Reset()
		c.answer(q, resp.OK)
		return
	case len(argv) == 3:
		count, ok := command.ParseInt(argv[2])
		if !ok {
			c.refuse(q, textNotInt)
			return
		}
		n = max(count, 0)
	}
	c.answer(q, log.Show(n))
}

// ACL DRYRUN username command [arg …]
func runACLDryRun(c *conn, q *request, argv [][]byte) {
	u := c.r.access.users().Get(string(argv[2]))
	if u == nil {
		c.refuse(q, "ERR User '"+string(cut(argv[2], maxEcho))+"' not found")
		return
	}
	cmd, refusal := c.r.table.Lookup(argv[3:])
	switch {
	case cmd == nil, refusal != nil && len(cmd.Subcommands) > 0 && len(argv) > 4:
		c.refuse(q, "ERR Command '"+string(cut(argv[3], maxEcho))+"' not found")
	case refusal != nil:
		c.refuse(q, string(refusal.Str))
	default:
		if d := u.CheckAt(acl.In(c.session.db), cmd, argv[3:]); d.Reason != acl.Allowed {
			c.answer(q, resp.BulkString(denial(u.Name, d, true)))
			return
		}
		c.answer(q, resp.OK)
	}
}
