package pop

import (
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/base/limit"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/state/internal/collection"
	"millrace/state/internal/list"
)

// LMPOP numkeys key [key …] LEFT|RIGHT [COUNT count]: removes up to count elements at an end of the first of the lists
// that has any, and answers the key and the elements.
var lmpop = ofMany("lmpop", keyspace.TypeList, "Removes and answers elements of the first of several lists that has any.")

// ZMPOP numkeys key [key …] MIN|MAX [COUNT count]: as LMPOP, of sorted sets. It answers each member with its score.
var zmpop = ofMany("zmpop", keyspace.TypeZSet, "Removes and answers members of the first of several sorted sets that has any.")

// BLMPOP timeout numkeys key [key …] LEFT|RIGHT [COUNT count]: LMPOP that waits for an element.
var blmpop = blocking(lmpop, "Removes and answers elements of the first of several lists that has any, and waits if there is none.")

// BZMPOP timeout numkeys key [key …] MIN|MAX [COUNT count]: ZMPOP that waits for a member.
var bzmpop = blocking(zmpop, "Removes and answers members of the first of several sorted sets that has any, and waits if there is none.")

// manyWork is the bound of a pop with a count: that of its keys, and that of LPOP or ZPOPMIN.
var manyWork = keyspace.Work{
	Fixed: keyspace.KeysWork.Fixed + max(keyspace.MaxLargeCost, keyspace.PopWork.Fixed),
	Word:  keyspace.KeysWork.Word,
}

// ofMany returns a pop with a count that does not wait.
func ofMany(name string, typ keyspace.Type, summary string) keyspace.Command {
	c := command.Command{
		Name: name, Arity: -4, Flags: command.Write | command.MovableKeys, Level: level.MultiPops,
		Usage:      "numkeys:int key... where:(LEFT|RIGHT) [COUNT count:int]",
		Keys:       command.Keys{Count: 1, Every: 1, Access: "RW access delete"},
		Categories: []string{"write", "list", "slow"},
		Since:      "7.0.0", Group: "list", Summary: summary,
		Complexity: "O(K + M) for K keys and M elements that are removed.",
		Check:      checkArgs,
	}
	if typ == keyspace.TypeZSet {
		c.Usage = "numkeys:int key... where:(MIN|MAX) [COUNT count:int]"
		c.Group, c.Categories = "sorted-set", []string{"write", "sortedset", "slow"}
		c.Complexity = "O(K + M log N) for K keys and M members of N."
	}
	return keyspace.Command{Command: c, Work: manyWork, Run: runNow}
}

// blocking returns the form of LMPOP or ZMPOP that has a timeout before its other arguments.
func blocking(c keyspace.Command, summary string) keyspace.Command {
	c.Name, c.Usage, c.Summary = "b"+c.Name, "timeout:double "+c.Usage, summary
	c.Arity--
	c.Keys.Count++
	c.Flags |= command.Blocking
	c.Categories = append(slices.Clone(c.Categories), "blocking")
	return c
}

var (
	errNumKeys = resp.Err("ERR numkeys should be greater than 0")
	errCount   = resp.Err("ERR count should be greater than 0")
)

// parseMany reads the arguments of a pop with a count, from numkeys at argv[at] on. The order of the refusals is Redis's:
// lmpopGenericCommand in redis src/t_list.c.
func parseMany(argv [][]byte, at int, typ keyspace.Type) (p Args, refusal *resp.Value) {
	n, ok := command.ParseInt(argv[at])
	rest := argv[at+1:]
	switch {
	case !ok || n < 1:
		return p, &errNumKeys
	case n >= int64(len(rest)):
		return p, &command.ErrSyntax
	}
	p = Args{Sources: rest[:n], firstKey: at + 1, typ: typ, count: 1}
	if p.from, ok = parseWhere(rest[n], typ); !ok {
		return p, &command.ErrSyntax
	}
	if rest = rest[n+1:]; len(rest) >= 2 && command.IsWord(rest[0], "COUNT") {
		if p.count, ok = command.ParseInt(rest[1]); !ok || p.count < 1 {
			return p, &errCount
		}
		rest = rest[2:]
	}
	switch {
	case len(rest) > 0:
		return p, &command.ErrSyntax
	case n > command.MaxReadKeys:
		return p, &errManyKeys
	}
	return p, nil
}

// parseBlockingMany reads the arguments of BLMPOP or BZMPOP. As in Redis, the timeout is checked last.
func parseBlockingMany(argv [][]byte, typ keyspace.Type) (p Args, refusal *resp.Value) {
	if p, refusal = parseMany(argv, 2, typ); refusal == nil {
		p.TimeoutMS, refusal = parseTimeout(argv[1])
	}
	return p, refusal
}

// parseWhere reads LEFT or RIGHT for a list, and MIN or MAX for a sorted set.
func parseWhere(arg []byte, typ keyspace.Type) (end list.End, ok bool) {
	switch {
	case typ == keyspace.TypeList:
		return list.ParseEnd(arg)
	case command.IsWord(arg, "MAX"):
		return list.Right, true
	}
	return list.Left, command.IsWord(arg, "MIN")
}

// maxManyBytes ends a pop with a count early, because its lease is one value in the state, which a piece of a backup must hold.
const maxManyBytes = limit.CommandBytes

// takeMany pops up to p.count elements of k, within the bounds of LPOP and ZPOPMIN.
func takeMany(tx *keyspace.Tx, k *keyspace.Key, p *Args) (e popped, refusal *resp.Value, err error) {
	e = popped{origin: p.origin(), key: k.Name, many: true}
	var v resp.Value
	if p.typ == keyspace.TypeList {
		v, err = list.PopMany(tx, e.key, p.from, p.count, maxManyBytes)
	} else {
		v, err = collection.PopMembers(tx, e.key, p.from == list.Right, p.count, maxManyBytes)
	}
	if err != nil || v.IsErr() {
		return e, &v, err
	}
	for i := 0; i < len(v.Elems); i++ {
		one := element{value: v.Elems[i].Str}
		if e.origin == fromZSet {
			i++
			one.score = v.Elems[i].Float
		}
		e.elements = append(e.elements, one)
	}
	return e, nil, nil
}
