package script

import (
	"bytes"
	"errors"
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/base/limit"
	"millrace/internal/format/detail"
	"millrace/internal/format/op"
	"millrace/internal/format/ownerror"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/lang/filter"
	"millrace/internal/lang/lua"
	"millrace/internal/protocol/acl"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/state/generic"
)

// host runs the commands of one run of a script. It makes the checks that the router makes for a client's commands.
type host struct {
	tx      *keyspace.Tx
	context Context
	flags   lua.Flags
	user    *acl.User // nil: all is allowed
	slot    int       // of all keys that the script may use; withoutKeys: it may use none
	wrote   bool      // whether it has run a command that writes keys
	changed bool      // whether a command has changed a key
	kept    bool      // whether one has added to a type that can be a queue, which a counter is not
	popped  bool      // whether one has answered what it has removed
	removed bool      // whether one has removed something; see keyspace/take.go
	// mustRemove says that its first write has needed room that is lacking, so that it is kept only if it removes something.
	mustRemove bool
	held       int // bytes of the script's objects
}

const withoutKeys = -1

const (
	// callCost is what a command costs in a script at level 3 beyond its own units, for its look-ups. From level 4 on,
	// the call pays for each of these.
	callCost = 3
)

// errNoRoom ends a script that needs more room than the disks have.
var errNoRoom = errors.New("stream: no room for the script")

// errRefused ends a script whose command has met a refusal that Redis does not have. State.abort has the reply.
var errRefused = errors.New("stream: a command of the script was refused")

var (
	errUnknown     = resp.Err("ERR Unknown Redis command called from script")
	errArity       = resp.Err("ERR Wrong number of args calling Redis command from script")
	errNotAllowed  = resp.Err("ERR This Redis command is not allowed from script")
	errReadOnly    = resp.Err("ERR Write commands are not allowed from read-only scripts.")
	errRules       = resp.Err("ERR ACL failure in script: the rules of the user cannot be read")
	errLongKey     = resp.Err(keyspace.TextLongKey)
	errKeyAtLevel3 = resp.Err("ERR The key is longer than a key may be")
	errPartitioned = resp.Err("ERR A script cannot use a partitioned stream, because its partitions are in other slots")
	errOtherSlot   = resp.Err("ERR Script attempted to access keys that do not hash to the same slot. " +
		"Give its keys the same {tag} and pass one of them in KEYS, or use one of the databases 1 to 15")
)

// newHost returns the host of a script that has declared some keys.
func newHost(tx *keyspace.Tx, context Context, flags lua.Flags, keys [][]byte) (*host, *resp.Value) {
	h := &host{tx: tx, context: context, flags: flags, slot: withoutKeys}
	switch {
	case tx.DB != 0:
		h.slot = int(tx.DB.Slot())
	case len(keys) > 0:
		h.slot = int(kv.Slot(keys[0]))
	}
	if context.Permissions != "" {
		var err error
		if h.user, err = acl.ParsePermissions(context.Permissions); err != nil {
			return nil, &errRules
		}
		tx.Spend(len(context.Permissions) / keyspace.WriteUnit)
	}
	return h, nil
}

// run runs the script. As in Redis, one with a line of flags needs room from the start, unless these say otherwise.
func (h *host) run(script *lua.Script, in lua.Input) (resp.Value, error) {
	if f := h.flags; h.context.Room != RoomEnough && f.Declared && !f.NoWrites && !f.AllowOOM {
		return resp.Value{}, errNoRoom
	}
	v, err := script.Run(in)
	h.tx.Hold(-h.held)
	if err == nil && v.IsErr() && h.tx.Level >= level.RefusalsUndo && ownerror.InLua(v.Str) && !h.mayProbe() {
		return resp.Value{}, h.undo(v)
	}
	takes := !h.kept && (h.popped || h.removed && keyspace.HasString(v))
	if err == nil && (takes && h.context.NoTakes || h.mustRemove && !h.removed) {
		return resp.Value{}, errNoRoom
	}
	return v, err
}

// Spend implements lua.Host.
func (h *host) Spend(units int) bool { return h.tx.Spend(units) }

// Hold implements lua.Host.
func (h *host) Hold(bytes int) bool {
	h.held += bytes
	return h.tx.Hold(bytes)
}

// Call implements lua.Host. It ends the script, which is then undone, if the command meets a refusal that Redis does not have.
// Otherwise the job of a script that pops it and then fails to store it would be gone.
func (h *host) Call(argv [][]byte) (resp.Value, error) {
	v, err := h.call(argv)
	if err != nil || !v.IsErr() || h.tx.Level < level.RefusalsUndo || h.tx.Spent > h.tx.Budget {
		return v, err
	}
	kind := ownerror.Of(v.Str)
	if kind == ownerror.None || kind != ownerror.Limit && h.mayProbe() {
		return v, nil
	}
	return resp.Value{}, h.undo(v)
}

// mayProbe reports whether the call has nothing to undo yet, so that the script may try a command with pcall.
func (h *host) mayProbe() bool { return !h.changed && !h.tx.Machine.(Machine).InExec() }

// undo returns the error that ends the script, and has its call undone and refused with v.
func (h *host) undo(v resp.Value) error {
	// The word ERR is replaced, because phpredis answers false for it, which Laravel takes for an empty queue.
	if cause, ok := bytes.CutPrefix(v.Str, []byte("ERR ")); ok {
		v = resp.Err(ownerror.ScriptUndone + string(cause))
	}
	stateOf(h.tx).abort = &v
	return errRefused
}

// call runs a command of the script.
func (h *host) call(argv [][]byte) (resp.Value, error) {
	tx := h.tx
	units := 0
	if !tx.Metered() {
		units = callCost
	}
	if err := tx.Step(units); err != nil {
		return resp.Value{}, err
	}
	c, refusal := lookupCommand(tx, argv)
	if refusal == nil {
		refusal = h.permit(c, argv)
	}
	if refusal == nil {
		argv, refusal = h.prepare(c, argv)
	}
	if refusal != nil {
		return *refusal, nil
	}
	switch {
	case !c.Is(command.Write):
	case !h.lacksRoom(c, argv):
		h.wrote = h.wrote || !generic.Publishes(&c.Command)
	case c.Name == "xadd" && h.context.Room == RoomLow && tx.Level >= level.AddsWithoutSpace:
		argv = op.WithoutSpace(argv, 1) // it frees no more than it takes, so the next write still decides
	case h.context.Room == RoomLow && tx.Level >= level.TakingStopsFirst:
		h.mustRemove = true
	default:
		return resp.Value{}, errNoRoom
	}
	v, redirected, err := tx.Machine.(Machine).RunForScript(c, argv)
	if err != nil {
		return v, err
	}
	if tx.OutOfSpace {
		return resp.Value{}, errNoRoom
	}
	if tx.Changed {
		h.changed = true
		h.kept, h.popped = h.kept || c.NeedsRoom() && c.Group != "string", h.popped || keyspace.Pops(&c.Command)
		h.removed = h.removed || keyspace.Removes(&c.Command) || keyspace.DeliversOnce(&c.Command, argv)
	}
	if redirected {
		v = errPartitioned
	}
	if !tx.SpendOn(argv, &v) {
		return v, keyspace.ErrOverspent
	}
	return v, nil
}

// permit returns the refusal of a command that the user, or a script of this kind, may not run. argv has the client's keys.
func (h *host) permit(c *keyspace.Command, argv [][]byte) *resp.Value {
	if h.user != nil {
		h.tx.Spend(len(h.context.Permissions) * namedBytes(c, argv) / keyspace.ReadUnit) // each pattern may meet each key
		if h.tx.Spent > h.tx.Budget {
			return &errSpent
		}
		switch d := h.check(c, argv); d.Reason {
		case acl.Allowed:
		case acl.NoCommand:
			return new(resp.Err("ERR ACL failure in script: User " + h.context.User + " has no permissions to run the '" + d.Object + "' command"))
		default:
			return new(resp.Err("ERR ACL failure in script: No permissions to access a " + d.Reason.String()))
		}
	}
	if c.Is(command.Write) && (h.context.ReadOnly || h.flags.NoWrites) {
		return &errReadOnly
	}
	return nil
}

// check asks whether the rules of the user allow a command.
func (h *host) check(c *keyspace.Command, argv [][]byte) acl.Denial {
	if h.tx.Level < level.StoredNamesNeedSelect {
		return h.user.Check(&c.Command, argv)
	}
	return h.user.CheckAt(acl.In(h.tx.DB), &c.Command, argv)
}

// namedBytes returns the bytes of the keys or the channel of a command, and one more for each.
func namedBytes(c *keyspace.Command, argv [][]byte) (n int) {
	if generic.Publishes(&c.Command) {
		return 1 + len(argv[1])
	}
	for _, i := range c.KeyIndexes(argv) {
		n += 1 + len(argv[i])
	}
	return n
}

// refuseSize refuses a command of so many bytes, as for a client. But only the budget of memory bounds a command on elements,
// which stores each by itself: Laravel moves 100 jobs with one RPUSH, however large they are.
func (h *host) refuseSize(c *keyspace.Command, size int) *resp.Value {
	most := limit.At(h.tx.Level).CommandBytes
	onElements := c.Group == "list" || c.Group == "hash" || c.Group == "set" || c.Group == "sorted-set"
	switch {
	case size <= most:
	case !onElements || h.tx.Level < level.LargeMembers:
		return new(resp.Err(fmt.Sprintf("ERR The command has more than %d MiB", most>>20)))
	case size > h.tx.Memory.Left():
		h.tx.Hold(size) // ends the call
		return &errSpent
	}
	return nil
}

// prepare returns the arguments that the router would send to the shard, or its refusal.
func (h *host) prepare(c *keyspace.Command, argv [][]byte) ([][]byte, *resp.Value) {
	size := 0
	for _, arg := range argv {
		size += len(arg)
	}
	if refusal := h.refuseSize(c, size); refusal != nil {
		return nil, refusal
	}
	argv = h.tx.DB.Qualify(&c.Command, argv)
	for _, i := range c.KeyIndexes(argv) {
		switch slot := kv.Slot(argv[i]); {
		case len(argv[i]) > keyspace.MaxKeyLen:
			return nil, h.tx.Reworded(&errLongKey, &errKeyAtLevel3)
		case int(slot) != h.slot || slot < h.tx.FirstSlot || slot > h.tx.LastSlot:
			return nil, &errOtherSlot
		}
	}
	if c.Check != nil {
		if !h.tx.Spend(checkCost(c, argv)) {
			return nil, &errSpent
		}
		if e := checkAt(h.tx.Level, c, argv); e != nil && e.IsErr() {
			return nil, new(detail.ShownAt(h.tx.Level, e))
		}
	}
	return c.Resolved(argv), nil
}

// checkAt runs the Check of a command by the rules of a feature level.
func checkAt(featureLevel uint8, c *keyspace.Command, argv [][]byte) *resp.Value {
	if c.AtLevel3 != nil && featureLevel < level.GroupLimits {
		argv = c.AtLevel3(argv)
	}
	if c.CheckAt != nil {
		return c.CheckAt(featureLevel, argv)
	}
	return c.Check(argv)
}

// checkCost returns the units for the filter that the Check of a command compiles.
func checkCost(c *keyspace.Command, argv [][]byte) (units int) {
	if c.Name != "xread" && c.Name != "xgroup|cfgset" {
		return 0
	}
	for i, arg := range argv[:len(argv)-1] {
		if command.IsWord(arg, "FILTER") {
			units = max(units, filter.CompileCost(string(argv[i+1])))
		}
	}
	return units
}

// lacksRoom reports whether a writing command ends the script, because the disks are too full for it.
func (h *host) lacksRoom(c *keyspace.Command, argv [][]byte) bool {
	switch {
	case h.context.Room == RoomEnough:
		return false
	case command.Delivers[c.Name] || c.Declares(argv):
		return h.context.Room == RoomScarce
	case !c.NeedsRoom():
		return false
	}
	return h.context.Room == RoomScarce || !h.wrote && !h.flags.AllowOOM
}
