package router

import (
	"errors"
	"slices"

	"millrace/internal/format/partition"
	"millrace/internal/protocol/call"
)

// A verdict says what becomes of a request after one in its pipeline was redirected.
type verdict uint8

const (
	keepAnswer verdict = iota
	doAgain
	overtaken // it ends with an error, because it would take effect after a later write
)

// planRedo returns a verdict for each request of a pipeline in which no job is under way.
//
// A redirected request is done again, unless a later write on one of its keys was done. A later request that has looked
// at one of these keys and changed nothing is done again too, because it has seen the key too early. For example, if the
// root refuses DEL a orders, then a GET a behind it is repeated, but a SET a 1 makes the DEL end with TRYAGAIN.
func planRedo(all []*request) []verdict {
	plan := make([]verdict, len(all))
	open := make([][]keyUse, len(all)) // the keys of the jobs that have changed nothing
	late := make([]bool, len(all))
	written := writtenKeys{names: make(map[string]bool), roots: make(map[string]bool)}
	for i, q := range slices.Backward(all) {
		var changed []keyUse
		open[i], changed = q.keyUses()
		late[i] = slices.ContainsFunc(open[i], written.has)
		written.add(changed)
		written.all = written.all || q.wrote() && q.cmd != nil && (q.cmd.Name == "flushall" || q.cmd.Name == "flushdb")
	}
	awaited := make(map[string]bool) // the keys of the requests that are done again
	early := func(k keyUse) bool { return k.root == nil && awaited[string(k.name)] }
	for i, q := range all {
		switch {
		case !q.redirected() && (!q.done || !q.repeatable() || q.wrote() || !slices.ContainsFunc(open[i], early)):
		case late[i] || !q.repeatable():
			plan[i] = overtaken
		default:
			plan[i] = doAgain
			for _, k := range open[i] {
				awaited[string(k.name)] = true
				if k.root != nil {
					awaited[string(k.root)] = true
				}
			}
		}
	}
	return plan
}

// repeatable reports whether q can be launched again. The handler of EXEC cannot run twice, because it ends the transaction.
func (q *request) repeatable() bool { return q.again != nil || q.cmd != nil && q.cmd.Name != "exec" }

// keyUse is a key in a job.
type keyUse struct {
	name []byte
	root []byte // of the partition, if the command is in an envelope
}

// keyUses returns the keys of the jobs of q that have changed nothing, and of those that may have.
func (q *request) keyUses() (unchanged, changed []keyUse) {
	for _, j := range q.round.all {
		uses := &unchanged
		if j.wrote() {
			uses = &changed
		}
		for _, sent := range j.Cmds {
			e := openEnvelopes(sent)
			for _, i := range e.keys() {
				use := keyUse{name: e.argv[i]}
				if e.partitioned {
					use.root, _, _ = partition.ParseName(use.name)
				}
				*uses = append(*uses, use)
			}
		}
	}
	return unchanged, changed
}

// wrote reports whether a job of q may have changed something. All have ended.
func (q *request) wrote() bool {
	for _, j := range q.round.all {
		if j.wrote() {
			return true
		}
	}
	return false
}

func (j *job) wrote() bool {
	err := j.err()
	if j.Kind != call.Write || redirectIn(err) != nil {
		return false
	}
	return err == nil || errors.Is(err, call.ErrInDoubt) || j.req.scriptReplied() && mayWrite(j.req.cmd)
}

// writtenKeys is a set of keys. A partition stands for its stream too, but not for its siblings.
type writtenKeys struct {
	names, roots map[string]bool
	all          bool
}

func (w *writtenKeys) add(uses []keyUse) {
	for _, k := range uses {
		w.names[string(k.name)] = true
		if k.root != nil {
			w.roots[string(k.root)] = true
		}
	}
}

func (w *writtenKeys) has(k keyUse) bool {
	if k.root != nil {
		return w.all || w.names[string(k.name)] || w.names[string(k.root)]
	}
	return w.all || w.names[string(k.name)] || w.roots[string(k.name)]
}
