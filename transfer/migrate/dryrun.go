package migrate

import (
	"errors"

	"github.com/zeebo/xxh3"
	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/internal/base/limit"
	machine "millrace/state"
	"millrace/stream/rdb"
)

// A dry run reads the source and makes the commands as an import does. The functions of this file take the place of
// those that send them. They check each command as far as that needs no state, and ask the target which keys it has.

// The kinds of the Counts of a dry run.
const (
	wouldCopy    = "would be copied"
	wouldReplace = "would be replaced"
	wouldRefuse  = "would be refused without --replace"
	wouldDelete  = "would be deleted, because the new value does not arrive"
	wouldApply   = "commands that would be applied"
)

// foresee counts keys that would arrive. It fails, as the import would, if one is to replace a partitioned stream.
func (im *Import) foresee(t *Tally, keys ...string) error {
	var questions [][]string
	for _, key := range keys {
		if im.replay.firstForeseen(key) {
			questions = append(questions, []string{"TYPE", key})
		}
	}
	if questions == nil {
		return nil
	}
	replies, err := im.target.doAll(questions...)
	if err != nil {
		return err
	}
	for i, reply := range replies {
		key, kind := questions[i][1], admin.Plain(reply)
		if typ := typeNamed(kind); im.Replace && typ != nil && typ.hasSettings {
			if err := im.checkReplaceable(key); err != nil {
				return keyError(key, err)
			}
		}
		switch {
		case kind == "none":
			t.Add(wouldCopy, key)
		case im.Replace:
			t.Add(wouldReplace, key)
		default:
			t.Add(wouldRefuse, key)
		}
	}
	return nil
}

// firstForeseen notes a key, and reports whether it is new. Only append-only files name a key twice.
func (r *replay) firstForeseen(key string) bool {
	if r == nil {
		return true
	}
	_, before := r.foreseen.LoadOrStore(xxh3.HashString128(key), true)
	return !before
}

// foreseeDrop counts a key if dropReplaced would delete it.
func (im *Import) foreseeDrop(key string) error {
	exists, err := im.target.do("EXISTS", key)
	if exists.Int > 0 {
		im.Add(wouldDelete, key)
	}
	if admin.Refused(err, "ERR") { // Millrace cannot have a key with this name
		return nil
	}
	return err
}

// refusalOf returns the refusal that a command would get from any cluster, or nil.
func refusalOf(words []string) error {
	if bytesOf(words) > limit.CommandBytes {
		return errTooLarge
	}
	if refusal := machine.Refuses(argvOf(words)); refusal != nil {
		return admin.Refusal(refusal.Str)
	}
	return nil
}

// refusalOfSteps returns the first such refusal.
func refusalOfSteps(steps []step) error {
	for _, s := range steps {
		if err := refusalOf(s.words); err != nil {
			return err
		}
	}
	return nil
}

// rehearseRestores is restore for a dry run.
func (im *Import) rehearseRestores(t *Tally, commands [][]string) error {
	var keys []string
	for _, words := range commands {
		if refusal := refusalOf(words); refusal == nil {
			keys = append(keys, words[1])
		} else if err := im.settle(t, words[1], refusal); err != nil {
			return err
		}
	}
	if err := im.foresee(t, keys...); !admin.Refused(err, "ERR") {
		return err
	}
	for _, key := range keys { // one of them has a name that the target refuses
		err := im.foresee(t, key)
		if err != nil {
			err = im.settle(t, key, err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// rehearseBuild is build for a dry run.
func rehearseBuild(k *rdb.Key, fill func(*builder)) error {
	b := &builder{key: string(k.Name), dry: true}
	fill(b)
	b.flush()
	b.wait()
	return b.err
}

// rehearse is flush for a dry run. A key counts if a command names it, although a later command may delete it.
func (r *round) rehearse() error {
	var g errgroup.Group
	g.SetLimit(connections)
	for _, steps := range r.steps {
		g.Go(func() error {
			for _, s := range steps {
				var err error
				if bytesOf(s.words) > limit.CommandBytes {
					err = r.countStep(s, errTooLarge)
				} else {
					r.Add(wouldApply, s.key)
					err = r.foresee(&r.Tally, s.key)
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
	}
	clear(r.steps)
	return g.Wait()
}

// rehearseReplication is Replicate for a dry run. It reads key by key, because a new replica makes Redis fork, keep a
// backlog, and perhaps replace its RDB file.
func (im *Import) rehearseReplication(source Redis) error {
	_, fromMillrace, err := im.splitByKeys(source)
	switch {
	case err != nil:
		return err
	case fromMillrace:
		return errors.New("the source is Millrace, which refuses a replica; --scan works without one")
	}
	return im.Scan(source)
}
