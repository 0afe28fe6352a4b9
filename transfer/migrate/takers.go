package migrate

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"millrace/admin"
)

// A replica gets one snapshot and one run of commands for all databases. So a part that takes all of them has one link and
// one spool, and hands each key and each command to a taker: an Import for one database of the source and one of the target.
// A part that takes one database is its own taker.

// takerConnections is slotConnections for the taker of a numbered database. There may be fifteen, and each has only one shard.
const takerConnections = 64

// route says where a database of the source goes. The routes of an import are fixed when it begins, but see checkUse.
type route struct {
	From   uint64 `json:"from"`
	Into   uint64 `json:"into"`
	Shared bool   `json:"shared,omitempty"` // the target had keys there that match, and Replace has accepted that
}

// databaseSet has a bit for each database of the target.
type databaseSet uint16

func (s *databaseSet) add(number uint64)      { *s |= 1 << number }
func (s *databaseSet) has(number uint64) bool { return *s&(1<<number) != 0 }

// planRoutes returns a route for each database that the source has keys in, or the reason why the import must not begin.
// An empty database may get keys later, so it has a route too, unless its number is in other use in the target.
func (im *Import) planRoutes() ([]route, error) {
	source, err := surveyServer(im.target.ctx, im.source.connect, im.Renumber)
	if err != nil {
		return nil, err
	}
	needed, err := im.neededDatabases(source)
	if err != nil {
		return nil, err
	}
	var routes []route
	for _, n := range slices.Sorted(maps.Keys(source)) {
		into, err := im.Renumber.place(n)
		if err != nil {
			continue
		}
		r := route{From: n, Into: into}
		db := im.newTaker(r)
		err = db.checkNoKeys()
		db.target.closeIdle()
		r.Shared = errors.Is(err, errHasKeys)
		inOtherUse := r.Shared || admin.Refused(err, "ERR", "NOPERM")
		switch {
		case err == nil, r.Shared && im.Replace:
			routes = append(routes, r)
		case !inOtherUse || slices.Contains(needed, n):
			return nil, db.inDatabase(err)
		}
	}
	if routes == nil {
		return nil, errors.New("no database of the source has a place in the cluster")
	}
	return routes, nil
}

// adopt makes a part the import that a spool describes.
func (im *Import) adopt(st state) {
	im.id, im.Match = st.ID, st.Match
	if st.Routes != nil && im.takers == nil {
		im.takers = make(map[uint64]*Import)
		for _, r := range st.Routes {
			im.takers[r.From] = im.newTaker(r)
		}
	}
	maps.DeleteFunc(im.takers, func(_ uint64, db *Import) bool { return st.Applied.Ceded.has(db.Into) })
}

// errFirstWrite says that a command has made no steps, because it is the first for its database of the target.
var errFirstWrite = errors.New("the import has not written into the database yet")

// checkUse notes in at whether another application has begun to use the database of a taker, which may have been empty
// for weeks. at must be saved before the taker writes, because its own keys would look the same.
func (im *Import) checkUse(db *Import, at *place) error {
	switch err := db.checkNoKeys(); {
	case err == nil:
	case !errors.Is(err, errHasKeys):
		return db.inDatabase(err)
	case im.Replace:
		at.Shared.add(db.Into)
	default:
		db.Log.Warn("the database has got other keys in the cluster, so the import leaves it out", "into", db.Into)
		at.Ceded.add(db.Into)
		delete(im.takers, db.database)
	}
	return nil
}

// claim prepares the first write of a taker.
func (im *Import) claim(db *Import, at *place) error {
	err := im.checkUse(db, at)
	if err == nil && !at.Ceded.has(db.Into) {
		at.Written.add(db.Into)
	}
	return err
}

func (im *Import) newTaker(r route) *Import {
	db := im.oneOf(r)
	db.id, db.building, db.Log = im.id, im.building, im.Log.With("database", r.From)
	if r.Into != 0 {
		db.target.idle = make(chan *admin.Conn, takerConnections)
	}
	db.source = &master{redis: im.source.redis.in(r.From), slots: im.source.slots, nodes: im.source.nodes}
	db.source.pool = newPool(im.source.ctx, db.source.connect)
	return db
}

// taker returns the Import that takes a database of the source, or nil if that is left out.
func (im *Import) taker(number uint64) *Import {
	if im.takers == nil && number == im.database {
		return im
	}
	return im.takers[number]
}

// eachTaker calls work with one taker after another, until it fails. Their counts become those of im.
func (im *Import) eachTaker(work func(db *Import) error) error {
	if im.takers == nil {
		return work(im)
	}
	defer im.collectTakers()
	for _, n := range slices.Sorted(maps.Keys(im.takers)) {
		db := im.takers[n]
		err := work(db)
		db.source.closeIdle() // sixteen pools would take many of the clients that Redis allows
		if err != nil {
			return db.inDatabase(err)
		}
	}
	return nil
}

// collectTakers moves the counts of the takers to im.
func (im *Import) collectTakers() {
	for _, db := range im.takers {
		db.moveTo(&im.Tally)
	}
}

// loadedDatabases returns the databases of the target into which the takers have begun to load keys in this run.
func (im *Import) loadedDatabases() (set databaseSet) {
	for _, db := range im.takers {
		if db.loads.Load() {
			set.add(db.Into)
		}
	}
	return set
}

// checkDatabases returns an error if the options name other databases than a spool has. A cut-over need not name all
// databases or their numbers, because the spool does.
func (im *Import) checkDatabases(st state) error {
	otherNumbers := im.Renumber != nil && !maps.Equal(im.Renumber, st.Renumber)
	switch {
	case st.Routes != nil && (im.database != 0 || im.Into != 0 || otherNumbers):
		return st.errAllDatabases()
	case st.Routes == nil && im.AllDatabases:
		return fmt.Errorf("the spool is only for database %d of the source: leave out --all-databases, or begin anew", st.Database)
	case st.Database != im.database:
		return fmt.Errorf("the spool is for database %d of the source, and --from names database %d", st.Database, im.database)
	}
	return nil
}

// errAllDatabases returns the error for options that do not fit a spool with routes.
func (st *state) errAllDatabases() error {
	renumber := "no --renumber"
	if len(st.Renumber) > 0 {
		renumber = "--renumber " + st.Renumber.String()
	}
	return fmt.Errorf("the spool is for --all-databases, with %s and no database in --from or --addr", renumber)
}
