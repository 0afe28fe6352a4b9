package state

import (
	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// _MARK token rate: changes nothing. Every replica that applies it digests its state as it is after this
// record, and reads rate bytes a second. Replicas that are asked directly are never at the same record. The token 0 only
// makes a record, which moves the shard's clock.
var mark = keyspace.Command{
	Command: command.Command{
		Name: "_mark", Arity: 3, Flags: command.Write | command.Fast | command.Internal, Group: "server",
		Summary: "Marks the place in the log at which replicas are compared.",
	},
	Work: keyspace.ValueWork,
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		token, ok := keyspace.ParseUnsigned(argv[1])
		rate, ok2 := keyspace.ParseUnsigned(argv[2])
		if !ok || !ok2 {
			return command.ErrNotInteger, nil
		}
		if token != 0 {
			s := callOf(tx).state
			s.markToken, s.markRate = token, rate
		}
		return resp.OK, nil
	},
}

// Marked returns the arguments of the last _MARK since the last call, or zeros.
func (s *State) Marked() (token, bytesPerSecond uint64) {
	token, s.markToken = s.markToken, 0
	return token, s.markRate
}
