package stream

import (
	"bytes"
	"slices"
	"strings"

	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/format/database"
	"millrace/internal/format/partition"
	"millrace/resp"
)

// A router sends a command by its belief about a name: that it is an ordinary key, or a partitioned stream with some layout. Before the
// command runs, its keys are checked against that belief:
//
//	key         plain command                                  command in an envelope
//	ordinary    runs                                           redirect: there is no such partition
//	root        redirect, if it needs the partitions           redirect, unless it is meant for the root
//	partition   direct access, which must not harm the stream  runs if the stamp fits, otherwise redirect
//
// A redirect refuses the whole call, because the router sends it again. Any other refusal is the reply of one command.

// invocation is one command of a call, taken out of its envelope.
type invocation struct {
	cmd       *Command    // nil: the table has no such command
	malformed *resp.Value // the refusal of Lookup
	argv      [][]byte
	db        database.Number
	enveloped bool // in that of a layout
	stamp     partition.Stamp
}

// invoke looks up a command, with or without an envelope.
func invoke(words [][]byte) (in invocation) {
	words, in.db = database.Unwrap(words)
	in.argv, in.stamp, in.enveloped = partition.Unwrap(words)
	in.cmd, in.malformed = Lookup(in.argv)
	return in
}

// objection is the reason why a command must not run on its keys. Both fields are nil if there is none.
type objection struct {
	redirect *partition.Redirect
	refusal  *resp.Value
}

func (o objection) stands() bool { return o.redirect != nil || o.refusal != nil }

// reply returns an objection that stands as an error reply.
func (o objection) reply() resp.Value {
	if o.redirect != nil {
		return resp.Err(o.redirect.Text())
	}
	return *o.refusal
}

// checkCommand returns the redirect that a command would get now, or nil. The command may be in an envelope.
// It changes nothing. Only a write may call it.
func (tx *Tx) checkCommand(words [][]byte) (*partition.Redirect, error) {
	if _, _, enveloped := partition.Unwrap(words); !enveloped && !tx.state.sys.partitioned {
		return nil, nil
	}
	in := invoke(words)
	o, err := tx.checkKeys(&in)
	return o.redirect, err
}

// checkCall returns the first redirect that one of the commands would get now, as a refusal, or nil.
func (tx *Tx) checkCall(cmds [][][]byte) (*resp.Value, error) {
	for _, words := range cmds {
		switch redirect, err := tx.checkCommand(words); {
		case err != nil:
			return nil, err
		case redirect != nil:
			return new(resp.Err(redirect.Text())), nil
		}
	}
	return nil, nil
}

// checkKeys returns the first objection to a key of a command. It allocates nothing for the common commands on ordinary streams.
func (tx *Tx) checkKeys(in *invocation) (o objection, err error) {
	c := in.cmd
	if c == nil || in.malformed != nil {
		return o, nil
	}
	more := func(at int) bool {
		o, err = tx.checkKey(in, at)
		return err == nil && !o.stands()
	}
	switch k := &c.Keys; {
	case c.Blocked != nil:
		if r, refusal := command.ParseRead(in.argv, c.Is(command.Write)); refusal == nil {
			for i := 0; i < len(r.Keys) && more(r.First+i); i++ {
			}
		}
	case k.Fixed() && k.First > 0 && k.First == k.Last && k.First < len(in.argv):
		more(k.First)
	default:
		for _, at := range c.KeyIndexes(in.argv) {
			if !more(at) {
				break
			}
		}
	}
	return o, err
}

// checkKey checks the key at an index of the command's words.
func (tx *Tx) checkKey(in *invocation, at int) (objection, error) {
	h, err := tx.loadHead(in.argv[at])
	switch {
	case err != nil:
		return objection{}, err
	case in.enveloped:
		return tx.checkEnveloped(in, at, h)
	case h == nil || h.part == nil, tx.mirroring && h.isPartition():
		return objection{}, nil
	case in.namesDeadLetters(at) && in.cmd.Name != "xreplay":
		return objection{refusal: &errDeadLetterPartitioned}, nil
	case in.namesDeadLetters(at) && h.isRoot(): // XREPLAY is routed by its other key, so that one has to redirect
		return objection{}, nil
	}
	if refusal := refusePartitioned(in, at, h); refusal != nil {
		return objection{refusal: refusal}, nil
	}
	switch {
	case !needsPartitions(in.cmd):
		return objection{}, nil
	case h.isRoot():
		return tx.redirectTo(h, h.part.phase == phaseClosed)
	case changesDefinition(in.cmd):
		return objection{refusal: wrongPart(in.cmd)}, nil
	case h.part.phase == phaseClosed:
		return objection{refusal: &errPartitionClosed}, nil
	}
	return objection{}, nil
}

// checkEnveloped checks a key of a command in an envelope. h is its head, or nil.
func (tx *Tx) checkEnveloped(in *invocation, at int, h *Head) (objection, error) {
	switch {
	case in.namesDeadLetters(at) && !h.isRoot(): // they are another stream, with a stamp of its own
		return objection{}, nil
	case h == nil || h.part == nil:
		name := in.argv[at]
		if root, _, ok := partition.ParseName(name); ok {
			name = root
		}
		return objection{redirect: &partition.Redirect{Layout: &partition.Layout{Name: name}}}, nil
	case h.isRoot() && in.cmd.Is(command.Internal) && !needsPartitions(in.cmd) && h.part.fits(in.stamp):
		return objection{}, nil
	case h.isRoot() || !h.part.fits(in.stamp) || h.part.phase == phaseClosed:
		return tx.redirectTo(h, h.part.phase == phaseClosed)
	}
	if in.stamp.Version == partition.AnyVersion && in.cmd.Name == "xadd" {
		if moved, err := tx.keyHasMoved(h, in.argv); err != nil || moved {
			o, errLayout := tx.redirectTo(h, false)
			return o, firstError(err, errLayout)
		}
	}
	return objection{refusal: refusePartitioned(in, at, h)}, nil
}

// fits reports whether a command with a stamp is meant for this root or partition.
func (p *partHead) fits(s partition.Stamp) bool {
	return s.Number == p.stamp.Number && (s.Version == p.stamp.Version || s.Version == partition.AnyVersion)
}

// redirectTo returns a redirect with the layout of the root or partition h.
func (tx *Tx) redirectTo(h *Head, busy bool) (objection, error) {
	l, err := tx.layout(h)
	if err != nil {
		return objection{}, err
	}
	return objection{redirect: &partition.Redirect{Layout: l, Busy: busy}}, nil
}

// namesDeadLetters reports whether the key at an index is the stream of dead letters of the command's other key.
func (in *invocation) namesDeadLetters(at int) bool {
	return in.cmd.Name == "xreplay" && at == 1 || in.cmd.Name == "xgroup|cfgset" && at > 2
}

// nameRoots puts the root's name in place of those of partitions in an error reply, because the client has sent that name.
func (in *invocation) nameRoots(reply resp.Value) resp.Value {
	if !in.enveloped || !reply.IsErr() {
		return reply
	}
	for _, at := range in.cmd.KeyIndexes(in.argv) {
		if root, _, ok := partition.ParseName(in.argv[at]); ok {
			reply.Str = bytes.ReplaceAll(reply.Str, []byte(inText(in.argv[at])), []byte(inText(root)))
		}
	}
	return reply
}

// needsPartitions reports whether a command is about the entries, groups or policies of a stream, so that a root cannot answer it.
func needsPartitions(c *Command) bool {
	switch c.Name {
	case "del", "unlink", "memory|usage", "_xlastid", "_xreadon", "_xhistory", "_xreviewed", "_xgroupcheck":
		return true
	}
	return c.Name[0] == 'x' && !c.Is(command.Internal)
}

// changesDefinition reports whether a command changes something that all partitions must have alike.
func changesDefinition(c *Command) bool {
	return c.Name == "del" || c.Name == "unlink" || c.Name == "xcfgset" || strings.HasPrefix(c.Name, "xgroup|")
}

var (
	errPartitionClosed       = resp.Err("TRYAGAIN The partitioned stream is being changed. The command was not done.")
	errDeadLetterPartitioned = resp.Err("BUSYKEY DEAD-LETTER names a partitioned stream that does not belong to this stream")
)

// notOnPartitioned returns the refusal of a command or an option, which word names in capitals.
func notOnPartitioned(word string) *resp.Value {
	return new(resp.Err("ERR " + word + " is not supported on a partitioned stream"))
}

func wrongPart(c *Command) *resp.Value {
	return new(resp.Err("WRONGPART " + commandWord(c) + " cannot be sent to a single partition; use the name of the partitioned stream"))
}

// commandWord returns the name of a command as a client writes it.
func commandWord(c *Command) string { return strings.ToUpper(strings.ReplaceAll(c.Name, "|", " ")) }

// refusePartitioned returns the refusal of a command that a partitioned stream does not support, or nil. h is the root or partition
// that the key at an index names.
func refusePartitioned(in *invocation, at int, h *Head) *resp.Value {
	switch c := in.cmd; c.Name {
	case "_modified":
		return notOnPartitioned("WATCH")
	case "xfence", "xackadd", "xsetid", "xidmprecord", "xsched|set", "dump":
		return notOnPartitioned(commandWord(c))
	default:
		destroys := in.destroys(at)
		if destroys && h.isPartition() {
			return wrongPart(c)
		}
		if destroys || c.Name == "copy" {
			return notOnPartitioned(commandWord(c))
		}
		return nil
	}
}

// destroys reports whether a command other than DEL and UNLINK would replace, move or remove a stream at the key with an index, now or at a deadline.
func (in *invocation) destroys(at int) bool {
	replaces := func(from int) bool {
		return slices.ContainsFunc(in.argv[from:], func(w []byte) bool { return command.IsWord(w, "REPLACE") })
	}
	switch in.cmd.Name {
	case "rename", "setex", "psetex", "mset", "expire", "pexpire", "expireat", "pexpireat":
		return true
	case "renamenx":
		return at == 1
	case "delex":
		return len(in.argv) == 2 // a condition needs a string
	case "copy":
		return at == 2 && replaces(3)
	case "restore":
		return replaces(4)
	case "set":
		a, refusal := parseSet(in.argv, 3, "set")
		return refusal == nil && !a.nx && !a.get && a.match.word == ""
	case "msetex":
		_, a, refusal := parseMSetEx(in.argv)
		return refusal == nil && !a.nx
	}
	return false
}

// _XLAYOUT name: the layout of a partitioned stream, and 1 if a change is under way, otherwise 0. It answers null if
// name is no root, and a busy redirect while commands must wait.
var xlayout = Command{
	Command: command.Command{
		Name: "_xlayout", Arity: 2, Flags: command.ReadOnly | command.Fast | command.Internal, Group: "stream",
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
		Summary: "Returns the layout of a partitioned stream.", Level: level.Three,
	},
	Run: runXLayout,
}

func runXLayout(tx *Tx, argv [][]byte) (resp.Value, error) {
	h, err := tx.loadHead(argv[1])
	if err != nil || !h.isRoot() {
		return resp.Null(), err
	}
	o, err := tx.redirectTo(h, true)
	if err != nil {
		return resp.Value{}, err
	}
	changing := int64(1)
	switch h.part.phase {
	case phaseClosed:
		return o.reply(), nil
	case phaseReady:
		changing = 0
	}
	return resp.Array(resp.Bulk(o.redirect.Layout.Append(nil)), resp.Int(changing)), nil
}
