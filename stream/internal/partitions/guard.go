package partitions

import (
	"bytes"
	"strings"

	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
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

// Objection is the reason why a command must not run on its keys. Both fields are nil if there is none.
type Objection struct {
	Redirect *partition.Redirect
	refusal  *resp.Value
}

// Stands reports whether there is an objection.
func (o Objection) Stands() bool { return o.Redirect != nil || o.refusal != nil }

// Reply returns an objection that stands as an error reply.
func (o Objection) Reply() resp.Value {
	if o.Redirect != nil {
		return resp.Err(o.Redirect.Text())
	}
	return *o.refusal
}

// CheckKeys returns the first objection to a key of a command. It allocates nothing for the common commands on ordinary streams.
func CheckKeys(tx *store.Tx, in *keyspace.Invocation) (o Objection, err error) {
	c := in.Cmd
	if c == nil || in.Malformed != nil {
		return o, nil
	}
	more := func(at int) bool {
		o, err = checkKey(tx, in, at)
		return err == nil && !o.Stands()
	}
	switch k := &c.Keys; {
	case groups.Blocks(c):
		if r, refusal := command.ParseRead(in.Args, c.Is(command.Write)); refusal == nil {
			for i := 0; i < len(r.Keys) && more(r.First+i); i++ {
			}
		}
	case k.Fixed() && k.First > 0 && k.First == k.Last && k.First < len(in.Args):
		more(k.First)
	default:
		for _, at := range c.KeyIndexes(in.Args) {
			if !more(at) {
				break
			}
		}
	}
	if o.Redirect != nil && c.Name == "xadd" {
		o.Redirect.Layout = layoutForAdd(tx, in, o.Redirect.Layout)
	}
	return o, err
}

// ReadChecked returns the reply of run, which reads for a command, unless there is an objection to the command's keys. The keys of
// a plain command are checked afterwards, and only if it has met a root or a partition, so that other reads pay nothing for the check.
func ReadChecked(tx *store.Tx, in *keyspace.Invocation, run func() (resp.Value, error)) (out resp.Value, redirected bool, err error) {
	if !in.Enveloped {
		tx.MetPartitioned = false
		if out, err = run(); err != nil || !tx.MetPartitioned {
			return out, false, err
		}
	}
	switch o, err := CheckKeys(tx, in); {
	case err != nil:
		return out, false, err
	case o.Stands():
		return o.Reply(), o.Redirect != nil, nil
	case !in.Enveloped:
		return out, false, nil
	}
	out, err = run()
	return NameRoots(in, out), false, err
}

// checkKey checks the key at an index of the command's words.
func checkKey(tx *store.Tx, in *keyspace.Invocation, at int) (Objection, error) {
	h, err := tx.LoadHead(in.Args[at])
	switch {
	case err != nil:
		return Objection{}, err
	case in.Enveloped:
		return checkEnveloped(tx, in, at, h)
	case h == nil || h.Part == nil, tx.Mirroring && h.IsPartition():
		return Objection{}, nil
	case namesDeadLetters(in, at) && in.Cmd.Name != "xreplay":
		return Objection{refusal: &errDeadLetterPartitioned}, nil
	case namesDeadLetters(in, at) && h.IsRoot(): // XREPLAY is routed by its other key, so that one has to redirect
		return Objection{}, nil
	}
	if refusal := refusePartitioned(in, at, h); refusal != nil {
		return Objection{refusal: refusal}, nil
	}
	switch {
	case !needsPartitions(in.Cmd):
		return Objection{}, nil
	case h.IsRoot():
		return redirectTo(tx, h, h.Part.Phase == store.PhaseClosed)
	case changesDefinition(in.Cmd):
		return Objection{refusal: wrongPart(in.Cmd)}, nil
	case h.Part.Phase == store.PhaseClosed:
		return Objection{refusal: &errPartitionClosed}, nil
	case in.Cmd.Name == "xadd":
		return checkDirectAdd(tx, h, in.Args)
	}
	return Objection{}, nil
}

// checkEnveloped checks a key of a command in an envelope. h is its head, or nil.
func checkEnveloped(tx *store.Tx, in *keyspace.Invocation, at int, h *store.Head) (Objection, error) {
	switch {
	case namesDeadLetters(in, at) && !h.IsRoot(): // they are another stream, with a stamp of its own
		return Objection{}, nil
	case h == nil || h.Part == nil:
		name := in.Args[at]
		if root, _, ok := partition.ParseName(name); ok {
			name = root
		}
		return Objection{Redirect: &partition.Redirect{Layout: &partition.Layout{Name: name}}}, nil
	case h.IsRoot() && in.Cmd.Is(command.Internal) && !needsPartitions(in.Cmd) && h.Part.Fits(in.Stamp):
		return Objection{}, nil
	case h.IsRoot() || !h.Part.Fits(in.Stamp) || isClosedFor(h, in.Cmd):
		return redirectTo(tx, h, h.Part.Phase == store.PhaseClosed)
	}
	if in.Stamp.Version == partition.AnyVersion && in.Cmd.Name == "xadd" {
		if moved, err := keyHasMoved(tx, h, in.Args); err != nil || moved {
			o, errLayout := redirectTo(tx, h, false)
			return o, keyspace.FirstError(err, errLayout)
		}
	}
	return Objection{refusal: refusePartitioned(in, at, h)}, nil
}

// redirectTo returns a redirect with the layout of the root or partition h.
func redirectTo(tx *store.Tx, h *store.Head, busy bool) (Objection, error) {
	l, err := tx.LoadLayout(h)
	if err != nil {
		return Objection{}, err
	}
	return Objection{Redirect: &partition.Redirect{Layout: l, Busy: busy}}, nil
}

// namesDeadLetters reports whether the key at an index is the stream of dead letters of the command's other key.
func namesDeadLetters(in *keyspace.Invocation, at int) bool {
	return in.Cmd.Name == "xreplay" && at == 1 || in.Cmd.Name == "xgroup|cfgset" && at > 2
}

// NameRoots puts the root's name in place of those of partitions in an error reply, because the client has sent that name.
func NameRoots(in *keyspace.Invocation, reply resp.Value) resp.Value {
	if !in.Enveloped || !reply.IsErr() {
		return reply
	}
	for _, at := range in.Cmd.KeyIndexes(in.Args) {
		if root, _, ok := partition.ParseName(in.Args[at]); ok {
			reply.Str = bytes.ReplaceAll(reply.Str, []byte(keyspace.InText(in.Args[at])), []byte(keyspace.InText(root)))
		}
	}
	return reply
}

// RootRedirects reports whether the root of a partitioned stream, at an index of the arguments, answers a command with a redirect.
func RootRedirects(in *keyspace.Invocation, at int) bool {
	return in.Cmd != nil && in.Malformed == nil && needsPartitions(in.Cmd) &&
		refusePartitioned(in, at, &store.Head{Part: &store.PartHead{Root: true}}) == nil
}

// needsPartitions reports whether a command is about the entries, groups or policies of a stream, so that a root cannot answer it.
func needsPartitions(c *keyspace.Command) bool {
	switch c.Name {
	case "del", "unlink", "memory|usage", "_xlastid", "_xreadon", "_xhistory", "_xreviewed", "_xgroupcheck", "_xweigh":
		return true
	}
	return c.Name[0] == 'x' && !c.Is(command.Internal)
}

// changesDefinition reports whether a command changes something that all partitions must have alike.
func changesDefinition(c *keyspace.Command) bool {
	return c.Name == "del" || c.Name == "unlink" || c.Name == "xcfgset" || strings.HasPrefix(c.Name, "xgroup|")
}

var (
	errPartitionClosed       = resp.Err("TRYAGAIN The partitioned stream is being changed. The command was not done.")
	errDeadLetterPartitioned = resp.Err("BUSYKEY DEAD-LETTER names a partitioned stream that does not belong to this stream")
)

func wrongPart(c *keyspace.Command) *resp.Value {
	return new(resp.Err("WRONGPART " + commandWord(c) + " cannot be sent to a single partition; use the name of the partitioned stream"))
}

// commandWord returns the name of a command as a client writes it.
func commandWord(c *keyspace.Command) string {
	return strings.ToUpper(strings.ReplaceAll(c.Name, "|", " "))
}

// refusePartitioned returns the refusal of a command that a partitioned stream does not support, or nil. h is the root or partition
// that the key at an index names.
func refusePartitioned(in *keyspace.Invocation, at int, h *store.Head) *resp.Value {
	switch c := in.Cmd; c.Name {
	case "_modified":
		return protocol.NotOnPartitioned("WATCH")
	case "xfence", "xackadd", "xsetid", "xidmprecord", "xsched|set", "dump":
		return protocol.NotOnPartitioned(commandWord(c))
	default:
		destroys := c.Destroys != nil && c.Destroys(in.Args, at)
		if destroys && h.IsPartition() {
			return wrongPart(c)
		}
		if destroys || c.Name == "copy" {
			return protocol.NotOnPartitioned(commandWord(c))
		}
		return nil
	}
}

// isClosedFor reports whether a command in an envelope must wait for the root or partition h. A retiring origin still tells readers and
// writers that it has nothing for them. Otherwise all partitions would stall while the shard of partition 0 cannot take INHERIT.
func isClosedFor(h *store.Head, c *keyspace.Command) bool {
	if h.Part.Phase != store.PhaseClosed {
		return false
	}
	switch c.Name {
	case "xreadgroup", "_xready", "_xknown", "xack", "xackdel", "xnack", "xclaim", "xdel", "xdelex":
		return !h.EmptyOrigin()
	}
	return true
}
