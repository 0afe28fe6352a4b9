package migrate

import (
	"fmt"
	"strconv"
	"strings"

	"millrace/admin"
	"millrace/stream/rdb"
)

// Redis has numbered databases, and an import takes one of them, or all that have a place in the target. This file keeps the others out.

// place is a place in the commands of the source.
type place struct {
	Offset    int64  `json:"offset"`     // in bytes
	Database  uint64 `json:"database"`   // the one that is selected there
	LastWrite int64  `json:"last_write"` // the offset after the last command for a key that matches, but for Deletions
	Deletions int64  `json:"deletions"`  // number of such commands that an expiry could have caused
	inMulti   bool

	// Only an import with takers has these.
	Written databaseSet `json:"written,omitempty"` // the databases of the target that may have keys of the source
	Shared  databaseSet `json:"shared,omitempty"`  // those in which checkUse has found keys that Replace has accepted
	Ceded   databaseSet `json:"ceded,omitempty"`   // those in which it has found keys without Replace; they have no taker any more
	Stage   int         `json:"stage,omitempty"`   // the stages that are done of the command at Offset; see wipe.go
}

// track notes SELECT, MULTI and EXEC, and ignores other commands. A SELECT in a transaction lasts beyond it.
func (p *place) track(words []string) (err error) {
	switch name := strings.ToUpper(words[0]); name {
	case "MULTI", "EXEC":
		p.inMulti = name == "MULTI"
	case "SELECT":
		if p.Database, err = strconv.ParseUint(words[len(words)-1], 10, 64); err != nil {
			return fmt.Errorf("%.40q names no database", words)
		}
	}
	return nil
}

// destination returns the database into which a command writes. Only MOVE and COPY can name one.
func (p *place) destination(name string, words []string) uint64 {
	into := p.Database
	for i := 2; i < len(words) && (name == "MOVE" || name == "COPY"); i++ {
		if name == "MOVE" || i > 3 && strings.EqualFold(words[i-1], "DB") {
			into, _ = strconv.ParseUint(words[i], 10, 64) // Redis has accepted it
		}
	}
	return into
}

// flushes reports whether a command deletes all keys of a database.
func (p *place) flushes(words []string, database uint64) bool {
	return strings.EqualFold(words[0], "FLUSHALL") || strings.EqualFold(words[0], "FLUSHDB") && p.Database == database
}

// refuseWipe returns an error if FLUSHALL, FLUSHDB or SWAPDB has replaced all keys of the import's database.
// The import does not repeat that, because its copy may be the only one that is left.
func (r *round) refuseWipe(name string, words []string) error {
	own := strconv.FormatUint(r.database, 10)
	swapped := name == "SWAPDB" && len(words) == 3 && (words[1] == own) != (words[2] == own)
	switch {
	case swapped && r.replay != nil:
		return fmt.Errorf("an import does not follow %s: load the files into Redis, and import from there with --replace", strings.Join(words, " "))
	case swapped || r.at.flushes(words, r.database):
		return fmt.Errorf("the source has run %s, which an import does not follow: begin anew", name)
	}
	return nil
}

// takeElsewhere is take for a command that runs in another database, or that writes into one. departs and arrives say
// whether the import takes the first, and the second.
func (r *round) takeElsewhere(name string, words []string, departs, arrives bool) error {
	key := words[min(1, len(words)-1)]
	if keys := keyIndexes(words); len(keys) > 0 {
		key = words[keys[0]]
	}
	if name == "COPY" && len(words) > 2 {
		key = words[2]
	}
	leaves := name == "MOVE" && departs
	switch {
	case strings.HasPrefix(name, "EVAL"): // a script may select any database
		return r.leaveOut(&r.Tally, "the command "+name, key)
	case !r.Match.has(key), !arrives && !leaves && r.takenElsewhere(r.at.Database):
		return nil
	case !arrives && !leaves:
		return r.leaveOut(&r.Tally, "commands in "+r.whole.otherDatabases(), key)
	}
	if err := r.leaveOut(&r.Tally, "the command "+name, key); err != nil {
		return err
	}
	// MOVE never overwrites a key, but the target may have one from before the import.
	if leaves || name == "COPY" || r.replay.firstUse(key) {
		r.step(key, "DEL", key)
	}
	return nil
}

func (im *Import) otherDatabases() string {
	if (im.AllDatabases || im.oneOfAll) && im.needsEveryDatabase() {
		return "databases without a place in the cluster"
	}
	return fmt.Sprint("other databases than ", im.database)
}

// namedDatabases bounds the databases that get a row of their own in a Tally. Redis has 16 by default.
const namedDatabases = 1024

// nameDatabase counts keys of a database that is left out, so that the user knows where to look for them.
func nameDatabase(t *Tally, database uint64, keys int64, example string) {
	if database < namedDatabases {
		t.merge(Count{Kind: fmt.Sprint("not imported: database ", database), Number: keys, Example: admin.Text(example)})
	}
}

// ownKeys returns those keys of a snapshot that the import takes, by the taker of their database. It counts the others in t.
func (im *Import) ownKeys(t *Tally, keys []*rdb.Key) (map[*Import][]*rdb.Key, error) {
	own := make(map[*Import][]*rdb.Key)
	for _, k := range keys {
		db := im.taker(k.Database)
		if db != nil {
			own[db] = append(own[db], k)
		}
		if db != nil || im.takenElsewhere(k.Database) {
			continue
		}
		if err := im.leaveOut(t, "keys in "+im.otherDatabases(), string(k.Name)); err != nil {
			return nil, err
		}
		nameDatabase(t, k.Database, 1, string(k.Name))
	}
	return own, nil
}

// leaveOutDatabases counts the other databases of the source that have keys.
func (im *Import) leaveOutDatabases(fromMillrace bool) error {
	source := im.source.pool
	if fromMillrace { // only a numbered database sees the keys of all nodes
		source = newPool(source.ctx, selecting(source.server, 1))
	}
	lines, _ := source.info("keyspace") // a managed server may refuse it
	for database, keys := range lines.keyspace() {
		if database == im.database || im.takenElsewhere(database) {
			continue
		}
		if err := im.leaveOut(&im.Tally, im.otherDatabases(), fmt.Sprint("db", database)); err != nil {
			return err
		}
		nameDatabase(&im.Tally, database, keys, "")
	}
	return nil
}

// keyspace returns the number of keys in each database that this section of INFO lists.
func (i info) keyspace() map[uint64]int64 {
	sizes := make(map[uint64]int64)
	for name, about := range i {
		var database uint64
		var keys int64
		if _, err := fmt.Sscanf(name+":"+about, "db%d:keys=%d", &database, &keys); err == nil {
			sizes[database] = keys
		}
	}
	return sizes
}
