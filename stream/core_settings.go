package stream

import (
	"errors"
	"fmt"
	"math"
	"strconv"

	"millrace/command"
	"millrace/internal/base/input"
	"millrace/internal/base/level"
	"millrace/resp"
)

// _SETTING name value: sets one of Redis's stream-* parameters for this shard. The
// router sends it to every shard for CONFIG SET.
var setting = Command{
	Command: command.Command{
		Name: "_setting", Arity: 3, Flags: command.Write | command.Internal, Group: "server",
		Summary: "Sets a stream-* parameter of one shard.",
		Resolve: resolver(resolveSetting).resolve,
		Check: func(argv [][]byte) *resp.Value {
			argv, refusal := resolveSetting(argv)
			if refusal != nil {
				return refusal
			}
			if string(argv[1]) == policiesName {
				return checkPolicies(argv[2])
			}
			if string(argv[1]) == scriptBudgetName {
				_, refusal = parseScriptFactor(argv[2])
				return refusal
			}
			_, _, refusal = parseSetting(new(settings), argv)
			return refusal
		},
	},
	Work: valueWork,
	Run: func(tx *Tx, argv [][]byte) (resp.Value, error) {
		if string(argv[1]) == policiesName {
			if refusal := checkPolicies(argv[2]); refusal != nil {
				return *refusal, nil
			}
			if tx.Level < level.Three && anyRule(argv[2], func(r policyRule) bool { return r.namesLocal }) {
				return errLocalLevel, nil
			}
			return resp.OK, tx.setPolicies(argv[2])
		}
		if string(argv[1]) == scriptBudgetName {
			return tx.setScriptFactor(argv[2])
		}
		if string(argv[1]) == popLeaseName && tx.Level < level.Three {
			return errPopLeaseLevel, nil
		}
		field, n, refusal := parseSetting(tx.settings(), argv)
		if refusal != nil {
			return *refusal, nil
		}
		*field = n
		tx.state.sys.dirty = true
		return resp.OK, nil
	},
}

// _SETTINGS: the stream-* parameters of this shard, as a map.
var settingsCmd = Command{
	Command: command.Command{
		Name: "_settings", Arity: 1, Flags: command.ReadOnly | command.Internal, Group: "server",
		Summary: "Returns the stream-* parameters of one shard.",
	},
	Run: func(tx *Tx, _ [][]byte) (resp.Value, error) {
		sys, err := tx.system()
		if err != nil {
			return resp.Value{}, err
		}
		var out []resp.Value
		for _, p := range settingTable {
			n := strconv.FormatUint(*p.field(&sys.settings), 10)
			out = append(out, resp.BulkString(p.name), resp.BulkString(n))
		}
		factor, err := tx.scriptFactor()
		if err != nil {
			return resp.Value{}, err
		}
		out = append(out, resp.BulkString(scriptBudgetName), resp.BulkString(strconv.Itoa(factor)))
		text, err := tx.policiesText()
		return resp.Map(append(out, resp.BulkString(policiesName), resp.Bulk(text))...), err
	},
}

// settingTable lists the parameters and their bounds.
var settingTable = []struct {
	name     string
	memory   bool // whether it is a number of bytes, which may have a unit
	min, max int64
	field    func(*settings) *uint64
}{
	{"stream-node-max-bytes", true, 0, math.MaxInt64, func(s *settings) *uint64 { return &s.chunkMaxBytes }},
	{"stream-node-max-entries", false, 0, math.MaxInt64, func(s *settings) *uint64 { return &s.chunkMaxEntries }},
	{"stream-idmp-duration", false, minIDMPSeconds, maxIDMPSeconds, func(s *settings) *uint64 { return &s.idmpSeconds }},
	{"stream-idmp-maxsize", false, minIDMPSize, maxIDMPSize, func(s *settings) *uint64 { return &s.idmpMaxSize }},
	{popLeaseName, false, 0, maxPopLeaseSec, func(s *settings) *uint64 { return &s.popLeaseSeconds }},
}

func settingRefusal(name, fault string) *resp.Value {
	return new(resp.Err("ERR CONFIG SET failed (possibly related to argument '" + name + "') - " + fault))
}

// resolveSetting makes the value plain; see core_values.go. It leaves a value alone for which parseSetting has a refusal of Redis.
func resolveSetting(argv [][]byte) ([][]byte, *resp.Value) {
	name, value := string(argv[1]), string(argv[2])
	switch name {
	case policiesName:
		var err error
		if value, err = plainPolicies(value); err != nil {
			return argv, settingRefusal(name, err.Error())
		}
	case "stream-node-max-bytes":
		if plain, err := plainSize(value); err == nil {
			value = plain
		}
	case "stream-idmp-duration", popLeaseName:
		if seconds, err := input.Seconds(value); err == nil {
			value = strconv.FormatInt(seconds, 10)
		} else if errors.Is(err, input.ErrUnit) {
			return argv, settingRefusal(name, err.Error())
		}
	}
	return [][]byte{argv[0], argv[1], []byte(value)}, nil
}

func parseSetting(s *settings, argv [][]byte) (field *uint64, n uint64, refusal *resp.Value) {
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
			return nil, 0, settingRefusal(p.name, fault)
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
	return append(names, scriptBudgetName, policiesName)
}
