package script

import (
	"encoding/hex"
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/lang/lua"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// _SCRIPTLOAD script: stores a script until _SCRIPTFLUSH, and answers its SHA-1.
var loadCmd = keyspace.Command{
	Command: storeCommand("_scriptload", 2, command.Write|command.Large, "Stores a script in one shard."),
	Work:    keyspace.Work{Fixed: 10 + maxStoredScripts},
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		if err := raiseBudget(tx); err != nil {
			return resp.Value{}, err
		}
		script, refusal, err := storeScript(tx, argv[1], true)
		if refusal != nil || err != nil {
			return keyspace.Refused(refusal, err)
		}
		return resp.BulkString(script.SHA), nil
	},
}

// _SCRIPTEXISTS sha1 …: answers 1 for each script that is stored, and 0 for the others.
var existsCmd = keyspace.Command{
	Command: storeCommand("_scriptexists", -2, command.ReadOnly, "Says which scripts one shard has."),
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		d, err := loadDirectory(tx.KV, tx.FirstSlot)
		if err = keyspace.FirstError(err, tx.Step(len(d)/8)); err != nil {
			return resp.Value{}, err
		}
		stored := make(map[digest]int64, len(d))
		for _, s := range d {
			stored[s.sha] = 1
		}
		out := resp.Value{Kind: resp.KindEncoded, Int: int64(len(argv) - 1)} // a Value for each argument would take too much memory
		for _, arg := range argv[1:] {
			sha, _ := parseSHA(arg)
			out.Str = resp.AppendValue(out.Str, resp.Int(stored[sha]), 2)
		}
		return out, nil
	},
}

// _SCRIPTFLUSH: removes all scripts of the shard.
var flushCmd = keyspace.Command{
	Command: storeCommand("_scriptflush", 1, command.Write, "Removes the scripts of one shard."),
	Work:    keyspace.Work{Fixed: 10 + maxStoredScripts},
	Run: func(tx *keyspace.Tx, _ [][]byte) (resp.Value, error) {
		d, err := loadDirectory(tx.KV, tx.FirstSlot)
		if err != nil || len(d) == 0 {
			return resp.OK, err
		}
		stateOf(tx).compiled = compileCache{}
		return resp.OK, keyspace.FirstError(dropScripts(tx, d), tx.Batch.Delete(directoryKey(tx.FirstSlot)))
	},
}

func storeCommand(name string, arity int, flags command.Flags, summary string) command.Command {
	return command.Command{Name: name, Arity: arity, Flags: flags | command.Internal, Group: keyspace.ScriptGroup, Summary: summary, Level: level.Scripts}
}

var (
	// ErrNoScript is the refusal of an EVALSHA whose script is not stored.
	ErrNoScript = resp.Err("NOSCRIPT No matching script. Please use EVAL.")

	errFull = resp.Err(fmt.Sprintf("FULL A shard keeps %d loaded scripts, of %d MiB together; SCRIPT FLUSH removes them. The command was not done.",
		maxStoredScripts, maxStoredBytes>>20))
)

// parseSHA reads a SHA-1 in hexadecimal digits of either case. For another argument it returns zeros.
func parseSHA(arg []byte) (sha digest, ok bool) {
	if len(arg) != hex.EncodedLen(len(sha)) {
		return sha, false
	}
	if _, err := hex.Decode(sha[:], arg); err != nil {
		return digest{}, false
	}
	return sha, true
}

// storedBySHA returns the script of an EVALSHA, or a refusal.
func storedBySHA(tx *keyspace.Tx, arg []byte) (*lua.Script, *resp.Value, error) {
	sha, ok := parseSHA(arg)
	if !ok {
		return nil, &ErrNoScript, nil
	}
	s := stateOf(tx)
	if s.fetched != nil && s.lastScript == sha {
		s.running, s.found = s.fetchedAs, true
		return s.fetched, nil, nil
	}
	if src := s.compiled.bySHA[sha]; src != nil && tx.Metered() {
		s.running, s.found = identity{sha, src.text}, true
		if err := src.step(tx, sha); err != nil {
			return nil, &ErrNoScript, err
		}
		s.lastScript, s.fetched, s.fetchedAs = sha, src.script, s.running
		return src.script, nil, nil
	}
	source, ok, err := tx.KV.Get(sourceKey(tx.FirstSlot, sha))
	if ok {
		s.running, s.found = identity{sha, source}, true
	}
	if err = keyspace.FirstError(err, stepScript(tx, sha, source)); err != nil || !ok {
		return nil, &ErrNoScript, err
	}
	script, refusal := s.compiled.get(source)
	if tx.Metered() {
		s.lastScript, s.fetched, s.fetchedAs = sha, script, s.running
	}
	if script != nil {
		s.compiled.remember(sha, source, script)
	}
	return script, refusal, nil
}

// sourceUnit is how many bytes of a script cost a unit when a record first runs it. A replica may have to compile the script again. The
// price is far below that of a compilation, but it bounds how many of them one record can cause.
const sourceUnit = 64

// stepScript takes the units for fetching a script. A record that repeats a script pays less, because it is compiled by then.
func stepScript(tx *keyspace.Tx, sha digest, source []byte) error {
	if tx.Level < level.CompiledScriptsCostLess {
		return stepScriptLevel3(tx, sha, source)
	}
	switch cache := &stateOf(tx).compiled; {
	case len(source) == 0 || cache.isPinned(source):
		return tx.StepRead(len(source))
	case cache.pin(source):
		return tx.Step(len(source) / sourceUnit)
	}
	return tx.Step(lua.CompileCost(min(len(source), lua.MaxScriptBytes)))
}

// storedFromSource returns the script of an EVAL, or a refusal. It stores the script if there is room.
func storedFromSource(tx *keyspace.Tx, source []byte) (*lua.Script, *resp.Value, error) {
	script, refusal, err := storeScript(tx, source, false)
	if script != nil {
		return script, nil, err
	}
	return nil, refusal, err
}

// storeScript compiles a script and stores it. With load, it is never evicted. If it does not fit, the
// result is both the script and a refusal. Only a script that was not stored pays for its compilation.
func storeScript(tx *keyspace.Tx, source []byte, load bool) (*lua.Script, *resp.Value, error) {
	s, sha := stateOf(tx), shaOf(source)
	s.running, s.found = identity{sha, source}, true
	old, known, err := tx.KV.Get(sourceKey(tx.FirstSlot, sha))
	cost := 4 * len(source) / keyspace.ReadUnit  // for the SHA-1
	if !known || string(old) != string(source) { // two scripts can have one SHA-1; the older one keeps it
		cost += lua.CompileCost(min(len(source), lua.MaxScriptBytes))
	}
	if err = keyspace.FirstError(err, tx.Step(cost), stepScript(tx, sha, source)); err != nil {
		return nil, nil, err
	}
	script, refusal := s.compiled.get(source)
	if refusal != nil || known && !load {
		return script, refusal, nil
	}
	fits, err := addToDirectory(tx, storedScript{sha, len(source), load})
	switch {
	case err != nil:
		return nil, nil, err
	case !fits:
		return script, &errFull, nil
	case known:
		return script, nil, nil
	}
	if err := keyspace.FirstError(tx.StepWrite(len(source)), tx.Batch.Set(sourceKey(tx.FirstSlot, sha), source)); err != nil {
		return nil, nil, err
	}
	return script, nil, nil
}

// addToDirectory puts a script into the directory, and evicts others for it. It reports whether the script fits.
func addToDirectory(tx *keyspace.Tx, s storedScript) (fits bool, err error) {
	d, err := loadDirectory(tx.KV, tx.FirstSlot)
	if err = keyspace.FirstError(err, tx.Step(len(d)/4)); err != nil {
		return false, err
	}
	var evicted directory
	switch i := slices.IndexFunc(d, func(old storedScript) bool { return old.sha == s.sha }); {
	case i >= 0 && d[i].loaded:
		return true, nil
	case i >= 0:
		d[i].loaded = s.loaded
	default:
		if d, evicted, fits = d.makeRoom(s.size); !fits {
			return false, nil
		}
		d = append(d, s)
	}
	return true, keyspace.FirstError(dropScripts(tx, evicted), tx.Batch.Set(directoryKey(tx.FirstSlot), d.encode()))
}

// dropScripts removes the sources of scripts.
func dropScripts(tx *keyspace.Tx, d directory) error {
	stateOf(tx).fetched = nil
	for _, s := range d {
		delete(stateOf(tx).compiled.bySHA, s.sha)
		if err := keyspace.FirstError(tx.Step(1), tx.Batch.Delete(sourceKey(tx.FirstSlot, s.sha))); err != nil {
			return err
		}
	}
	return nil
}
