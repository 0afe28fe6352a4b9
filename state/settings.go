package state

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"strconv"

	"millrace/internal/base/input"
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/state/pop"
	"millrace/state/script"
	"millrace/stream/protocol"
)

// _SETTING name value: sets one of Redis's stream-* parameters for this shard. The
// router sends it to every shard for CONFIG SET.
var setting = keyspace.Command{
	Name: "_setting", Arity: 3, Flags: command.Write | command.Internal, Group: "server",
	Summary: "Sets a stream-* parameter of one shard.",
	Resolve: func(argv [][]byte) [][]byte {
		argv, _ = resolveSetting(argv)
		return argv
	},
	Check: func(argv [][]byte) *resp.Value {
		argv, refusal := resolveSetting(argv)
		if refusal != nil {
			return refusal
		}
		if string(argv[1]) == protocol.PoliciesSetting {
			return protocol.CheckPolicies(argv[2])
		}
		if string(argv[1]) == script.BudgetSetting {
			_, refusal = script.ParseBudgetFactor(argv[2])
			return refusal
		}
		_, _, refusal = parseSetting(new(keyspace.Settings), argv)
		return refusal
	},
	Work: keyspace.ValueWork,
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		if string(argv[1]) == protocol.PoliciesSetting {
			return callOf(tx).SetPolicies(argv[2])
		}
		if string(argv[1]) == script.BudgetSetting {
			return script.SetBudgetFactor(tx, argv[2])
		}
		if string(argv[1]) == pop.LeaseSetting && tx.Level < level.BlockingPops {
			return pop.ErrLeaseLevel, nil
		}
		field, n, refusal := parseSetting(tx.Settings(), argv)
		if refusal != nil {
			return *refusal, nil
		}
		*field = n
		tx.Store.Sys.Dirty = true
		return resp.OK, nil
	},
}

// _SETPOLICIES old text: sets stream-policies to a plain text if this shard has stored exactly old. It answers 1 if so, and otherwise 0.
var setPolicies = keyspace.Command{
	Name: "_setpolicies", Arity: 3, Flags: command.Write | command.Internal, Group: "server", Level: level.ConditionalPolicies,
	Summary: "Sets stream-policies of one shard unless they have changed.",
	Work:    keyspace.ValueWork,
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		if tx.Level < level.ConditionalPolicies {
			return keyspace.ErrEarly, nil
		}
		stored, err := callOf(tx).PoliciesText()
		if err != nil || !bytes.Equal(stored, argv[1]) {
			return resp.Int(0), err
		}
		reply, err := callOf(tx).SetPolicies(argv[2])
		if reply.IsErr() {
			return reply, err
		}
		return resp.Int(1), err
	},
}

// _SETTINGS [UPGRADED]: the stream-* parameters of this shard, as a map. UPGRADED asks for the defaults of feature level 4, because
// a shard without writes has no record of that level yet.
var settingsCmd = keyspace.Command{
	Name: "_settings", Arity: -1, Flags: command.ReadOnly | command.Internal, Group: "server",
	Summary: "Returns the stream-* parameters of one shard.",
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		if len(argv) > 1 && tx.Batch == nil {
			tx.Level = max(tx.Level, level.LargerScriptBudget)
		}
		sys, err := tx.System()
		if err != nil {
			return resp.Value{}, err
		}
		var out []resp.Value
		for _, p := range settingTable {
			n := strconv.FormatUint(*p.field(&sys.Settings), 10)
			out = append(out, resp.BulkString(p.name), resp.BulkString(n))
		}
		factor, err := script.BudgetFactor(tx)
		if err != nil {
			return resp.Value{}, err
		}
		out = append(out, resp.BulkString(script.BudgetSetting), resp.BulkString(strconv.Itoa(factor)))
		text, err := callOf(tx).PoliciesText()
		return resp.Map(append(out, resp.BulkString(protocol.PoliciesSetting), resp.Bulk(text))...), err
	},
}

// settingTable lists the parameters and their bounds.
var settingTable = []struct {
	name     string
	memory   bool // whether it is a number of bytes, which may have a unit
	min, max int64
	field    func(*keyspace.Settings) *uint64
}{
	{"stream-node-max-bytes", true, 0, math.MaxInt64, func(s *keyspace.Settings) *uint64 { return &s.ChunkMaxBytes }},
	{"stream-node-max-entries", false, 0, math.MaxInt64, func(s *keyspace.Settings) *uint64 { return &s.ChunkMaxEntries }},
	{"stream-idmp-duration", false, protocol.MinIDMPSeconds, protocol.MaxIDMPSeconds, func(s *keyspace.Settings) *uint64 { return &s.IdmpSeconds }},
	{"stream-idmp-maxsize", false, protocol.MinIDMPSize, protocol.MaxIDMPSize, func(s *keyspace.Settings) *uint64 { return &s.IdmpMaxSize }},
	{pop.LeaseSetting, false, 0, pop.MaxLeaseSeconds, func(s *keyspace.Settings) *uint64 { return &s.PopLeaseSeconds }},
}

// resolveSetting makes the value plain; see stream/protocol/values.go. It leaves a value alone for which parseSetting has a refusal of Redis.
func resolveSetting(argv [][]byte) ([][]byte, *resp.Value) {
	name, value := string(argv[1]), string(argv[2])
	switch name {
	case protocol.PoliciesSetting:
		var err error
		if value, err = protocol.PlainPolicies(value); err != nil {
			return argv, keyspace.SettingRefusal(name, err.Error())
		}
	case "stream-node-max-bytes":
		if plain, err := protocol.PlainSize(value); err == nil {
			value = plain
		}
	case "stream-idmp-duration", pop.LeaseSetting:
		if seconds, err := input.Seconds(value); err == nil {
			value = strconv.FormatInt(seconds, 10)
		} else if errors.Is(err, input.ErrUnit) {
			return argv, keyspace.SettingRefusal(name, err.Error())
		}
	}
	return [][]byte{argv[0], argv[1], []byte(value)}, nil
}

func parseSetting(s *keyspace.Settings, argv [][]byte) (field *uint64, n uint64, refusal *resp.Value) {
	for _, p := range settingTable {
		if string(argv[1]) != p.name {
			continue
		}
		n, ok := command.ParseInt(argv[2])
		fault := "argument couldn't be parsed into an integer"
		if p.memory {
			n, ok = command.ParseMemory(argv[2])
			fault = "argument must be a memory value"
		}
		if ok {
			fault = fmt.Sprintf("argument must be between %d and %d inclusive", p.min, p.max)
		}
		if !ok || n < p.min || n > p.max {
			return nil, 0, keyspace.SettingRefusal(p.name, fault)
		}
		return p.field(s), uint64(n), nil
	}
	e := resp.Err("ERR Unknown option or number of arguments for CONFIG SET - '" + command.Printable(argv[1], 128) + "'")
	return nil, 0, &e
}

// SettingNames returns the names of the stream-* parameters.
func SettingNames() []string {
	names := make([]string, len(settingTable))
	for i, p := range settingTable {
		names[i] = p.name
	}
	return append(names, script.BudgetSetting, protocol.PoliciesSetting)
}
