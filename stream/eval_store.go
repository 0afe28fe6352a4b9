package stream

import (
	"encoding/hex"
	"fmt"
	"slices"

	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/lang/lua"
	"millrace/resp"
)

// _SCRIPTLOAD script: stores a script until _SCRIPTFLUSH, and answers its SHA-1.
var scriptLoadCmd = Command{
	Command: scriptStoreCommand("_scriptload", 2, command.Write|command.Large, "Stores a script in one shard."),
	Work:    Work{Fixed: 10 + maxStoredScripts},
	Run: func(tx *Tx, argv [][]byte) (resp.Value, error) {
		if err := tx.allowScripts(); err != nil {
			return resp.Value{}, err
		}
		script, refusal, err := tx.storeScript(argv[1], true)
		if refusal != nil || err != nil {
			return refused(refusal, err)
		}
		return resp.BulkString(script.SHA), nil
	},
}

// _SCRIPTEXISTS sha1 …: answers 1 for each script that is stored, and 0 for the others.
var scriptExistsCmd = Command{
	Command: scriptStoreCommand("_scriptexists", -2, command.ReadOnly, "Says which scripts one shard has."),
	Run: func(tx *Tx, argv [][]byte) (resp.Value, error) {
		d, err := loadDirectory(tx.kv, tx.firstSlot)
		if err = firstError(err, tx.step(len(d)/8)); err != nil {
			return resp.Value{}, err
		}
		stored := make(map[scriptSHA]int64, len(d))
		for _, s := range d {
			stored[s.sha] = 1
		}
		out := resp.Value{Kind: resp.KindEncoded, Int: int64(len(argv) - 1)} // a Value for each word would take too much memory
		for _, word := range argv[1:] {
			sha, _ := parseSHA(word)
			out.Str = resp.AppendValue(out.Str, resp.Int(stored[sha]), 2)
		}
		return out, nil
	},
}

// _SCRIPTFLUSH: removes all scripts of the shard.
var scriptFlushCmd = Command{
	Command: scriptStoreCommand("_scriptflush", 1, command.Write, "Removes the scripts of one shard."),
	Work:    Work{Fixed: 10 + maxStoredScripts},
	Run: func(tx *Tx, _ [][]byte) (resp.Value, error) {
		d, err := loadDirectory(tx.kv, tx.firstSlot)
		if err != nil || len(d) == 0 {
			return resp.OK, err
		}
		tx.state.compiled = compiledScripts{}
		return resp.OK, firstError(tx.dropScripts(d), tx.batch.Delete(directoryKey(tx.firstSlot)))
	},
}

func scriptStoreCommand(name string, arity int, flags command.Flags, summary string) command.Command {
	return command.Command{Name: name, Arity: arity, Flags: flags | command.Internal, Group: scriptGroup, Summary: summary, Level: level.Three}
}

var (
	// ErrNoScript is the refusal of an EVALSHA whose script is not stored.
	ErrNoScript = resp.Err("NOSCRIPT No matching script. Please use EVAL.")

	errScriptsFull = resp.Err(fmt.Sprintf("FULL A shard keeps %d loaded scripts, of %d MiB together; SCRIPT FLUSH removes them. The command was not done.",
		maxStoredScripts, maxStoredBytes>>20))
)

// parseSHA reads a SHA-1 in hexadecimal digits of either case. For another word it returns zeros.
func parseSHA(word []byte) (sha scriptSHA, ok bool) {
	if len(word) != hex.EncodedLen(len(sha)) {
		return sha, false
	}
	if _, err := hex.Decode(sha[:], word); err != nil {
		return scriptSHA{}, false
	}
	return sha, true
}

// storedBySHA returns the script of an EVALSHA, or a refusal.
func (tx *Tx) storedBySHA(word []byte) (*lua.Script, *resp.Value, error) {
	sha, ok := parseSHA(word)
	if !ok {
		return nil, &ErrNoScript, nil
	}
	source, ok, err := tx.kv.Get(sourceKey(tx.firstSlot, sha))
	if err = firstError(err, tx.stepScript(sha, source)); err != nil || !ok {
		return nil, &ErrNoScript, err
	}
	script, refusal := tx.state.compiled.get(source)
	return script, refusal, nil
}

// sourceUnit is how many bytes of a script cost a unit in each call. A replica may have to compile the script again. The price is far
// below that of a compilation, but it bounds how many of them one record can cause.
const sourceUnit = 64

// stepScript takes the units for fetching a script. A call that repeats one script pays less, because it is compiled by then.
func (tx *Tx) stepScript(sha scriptSHA, source []byte) error {
	if last := &tx.state.lastScript; *last != sha {
		*last = sha
		return tx.step(len(source) / sourceUnit)
	}
	return tx.stepRead(len(source))
}

// storedFromSource returns the script of an EVAL, or a refusal. It stores the script if there is room.
func (tx *Tx) storedFromSource(source []byte) (*lua.Script, *resp.Value, error) {
	script, refusal, err := tx.storeScript(source, false)
	if script != nil {
		return script, nil, err
	}
	return nil, refusal, err
}

// storeScript compiles a script and stores it. With load, it is never evicted. If it does not fit, the
// result is both the script and a refusal. Only a script that was not stored pays for its compilation.
func (tx *Tx) storeScript(source []byte, load bool) (*lua.Script, *resp.Value, error) {
	sha := shaOf(source)
	old, known, err := tx.kv.Get(sourceKey(tx.firstSlot, sha))
	cost := 4 * len(source) / readUnit           // for the SHA-1
	if !known || string(old) != string(source) { // two scripts can have one SHA-1; the older one keeps it
		cost += lua.CompileCost(min(len(source), lua.MaxScriptBytes))
	}
	if err = firstError(err, tx.step(cost), tx.stepScript(sha, source)); err != nil {
		return nil, nil, err
	}
	script, refusal := tx.state.compiled.get(source)
	if refusal != nil || known && !load {
		return script, refusal, nil
	}
	fits, err := tx.listScript(storedScript{sha, len(source), load})
	switch {
	case err != nil:
		return nil, nil, err
	case !fits:
		return script, &errScriptsFull, nil
	case known:
		return script, nil, nil
	}
	if err := firstError(tx.stepWrite(len(source)), tx.batch.Set(sourceKey(tx.firstSlot, sha), source)); err != nil {
		return nil, nil, err
	}
	return script, nil, nil
}

// listScript puts a script into the directory, and evicts others for it. It reports whether the script fits.
func (tx *Tx) listScript(s storedScript) (fits bool, err error) {
	d, err := loadDirectory(tx.kv, tx.firstSlot)
	if err = firstError(err, tx.step(len(d)/4)); err != nil {
		return false, err
	}
	var evicted scriptDirectory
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
	return true, firstError(tx.dropScripts(evicted), tx.batch.Set(directoryKey(tx.firstSlot), d.encode()))
}

// dropScripts removes the sources of scripts.
func (tx *Tx) dropScripts(d scriptDirectory) error {
	for _, s := range d {
		if err := firstError(tx.step(1), tx.batch.Delete(sourceKey(tx.firstSlot, s.sha))); err != nil {
			return err
		}
	}
	return nil
}

// compiledScripts saves a replica from compiling a script for each run. Its key is the whole source, and no cost depends on it.
// So it cannot change a result, and it outlives State.Reset.
type compiledScripts struct {
	bySource map[string]*lua.Script
	bytes    int // of the sources, with compiledOverhead for each
}

const (
	compiledOverhead = 512
	// maxCompiledBytes bounds the sources in the cache. A compiled script takes up to 75 times as much memory.
	maxCompiledBytes = 1 << 20
)

// get returns the compiled script, or the refusal of its source.
func (c *compiledScripts) get(source []byte) (*lua.Script, *resp.Value) {
	if script := c.bySource[string(source)]; script != nil {
		return script, nil
	}
	script, err := lua.Compile(source)
	if err != nil {
		return nil, new(resp.Err(err.Error()))
	}
	if c.bySource == nil {
		c.bySource = make(map[string]*lua.Script)
	}
	c.bytes += len(source) + compiledOverhead
	for old := range c.bySource { // in any order
		if c.bytes <= maxCompiledBytes {
			break
		}
		delete(c.bySource, old)
		c.bytes -= len(old) + compiledOverhead
	}
	c.bySource[string(source)] = script
	return script, nil
}
