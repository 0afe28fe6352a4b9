package streams

import (
	"strings"

	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// XGROUP creates, moves and destroys consumer groups and their consumers.
var xgroup = keyspace.Command{
	Command: command.Command{
		Name: "xgroup", Arity: -2, Since: "5.0.0", Group: "stream",
		Summary:    "Creates, moves and destroys consumer groups.",
		Complexity: "As each subcommand says.",
		Categories: []string{"slow"},
	},
	Subs: []*keyspace.Command{
		&xgroupCfgSet, &xgroupCreate, &xgroupCreateConsumer, &xgroupDelConsumer, &xgroupDestroy, &xgroupHelp, &xgroupSetID,
	},
}

// XGROUP HELP: lists the subcommands.
var xgroupHelp = keyspace.Command{
	Command: command.Command{
		Name: "xgroup|help", Arity: 2, Flags: command.Loading | command.Stale, Since: "5.0.0", Group: "stream",
		Categories: []string{"stream", "slow"},
		Summary:    "Lists the subcommands, with a sentence on each.",
		Complexity: "O(1)",
	},
	Run: withTx(func(*Tx, [][]byte) (resp.Value, error) {
		return keyspace.HelpText(
			"XGROUP <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
			"CFGSET <key> <groupname> <option> <value> [<option> <value> ...]",
			"    Say when the group delivers entries again that were not acknowledged. Options:",
			"    * ACK-TIMEOUT <duration|OFF>",
			"      How long a consumer may take for an entry.",
			"    * BACKOFF <duration[,duration...]|OFF>",
			"      The pause after the first delivery, the second, and so on.",
			"    * MAX-DELIVERIES <n|OFF>",
			"      After how many deliveries an entry is given up.",
			"    * DEAD-LETTER <key|OFF>",
			"      The stream that gets such entries.",
			"    * DEAD-PAUSE <n|OFF>",
			"      After how many dead letters in a row the group pauses.",
			"    * FILTER <expression|OFF>",
			"      Which new entries the group delivers.",
			"    * PAUSED <YES|NO>",
			"      Whether consumers get nothing for now.",
			"CREATE <key> <groupname> <id|$> [option]",
			"    Add a group that reads the entries after this ID. Options:",
			"    * MKSTREAM",
			"      Start an empty stream where there is none.",
			"    * ENTRIESREAD entries_read",
			"      Say how many entries the group has read, for its lag.",
			"    * ORDERED field",
			"      Keep at most one entry pending for each value of this field.",
			"CREATECONSUMER <key> <groupname> <consumer>",
			"    Add a consumer before its first read.",
			"DELCONSUMER <key> <groupname> <consumer>",
			"    Delete a consumer and its pending entries.",
			"DESTROY <key> <groupname>",
			"    Delete a group with its consumers and pending entries.",
			"SETID <key> <groupname> <id|$> [ENTRIESREAD entries_read]",
			"    Let the group go on reading after this ID.",
			"HELP",
			"    List the subcommands.",
		), nil
	}),
}

var (
	errXGroupNoKey = resp.Err("ERR The XGROUP subcommand requires the key to exist. Note that for CREATE " +
		"you may want to use the MKSTREAM option to create an empty stream automatically.")
	errEntriesRead = resp.Err("ERR value for ENTRIESREAD must be positive or -1")
	errBusyGroup   = resp.Err("BUSYGROUP Consumer Group name already exists")
)

// badSubcommand returns the refusal of arguments that do not fit the subcommand argv[1].
func badSubcommand(argv [][]byte) *resp.Value {
	e := resp.Err("ERR unknown subcommand or wrong number of arguments for '" + command.Printable(argv[1], 128) +
		"'. Try " + strings.ToUpper(string(argv[0])) + " HELP.")
	return &e
}

// xgroupOptions holds the options of XGROUP CREATE and SETID.
type xgroupOptions struct {
	mkStream    bool
	entriesRead int64
	ordered     []byte // the field; nil: the group is not ordered
}

// parseXGroupOptions reads the options of XGROUP CREATE, or of SETID when create is false.
func parseXGroupOptions(argv [][]byte, create bool) (o xgroupOptions, refusal *resp.Value) {
	o.entriesRead = unknownRead
	for i := 5; i < len(argv); i++ {
		switch {
		case create && command.IsWord(argv[i], "MKSTREAM"):
			o.mkStream = true
		case create && command.IsWord(argv[i], "ORDERED") && i+1 < len(argv) && o.ordered == nil:
			i++
			if o.ordered = argv[i]; len(o.ordered) == 0 || len(o.ordered) > maxOrderedField {
				return o, &errOrderedField
			}
		case command.IsWord(argv[i], "ENTRIESREAD") && i+1 < len(argv):
			i++
			n, ok := command.ParseInt(argv[i])
			if !ok {
				return o, &command.ErrNotInteger
			}
			if n < 0 && n != unknownRead {
				return o, &errEntriesRead
			}
			o.entriesRead = n
		default:
			return o, badSubcommand(argv)
		}
	}
	return o, nil
}

// xgroupTarget returns the stream and the group that a subcommand of XGROUP names. A missing
// stream or group is refused.
func (tx *Tx) xgroupTarget(argv [][]byte) (*Head, *group, *resp.Value, error) {
	h, g, refusal, err := tx.streamGroup(argv[2], argv[3])
	switch {
	case err != nil || refusal != nil:
		return nil, nil, refusal, err
	case h == nil:
		return nil, nil, &errXGroupNoKey, nil
	case g == nil:
		return nil, nil, noGroupForKey(argv[2], argv[3]), nil
	}
	return h, g, nil, nil
}
