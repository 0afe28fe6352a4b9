package acl

import (
	"bytes"
	"slices"
	"strconv"

	"millrace/internal/format/database"
	"millrace/internal/lang/glob"
	"millrace/internal/protocol/command"
)

// Place says where a command runs. In database 0, a stored name such as {millrace-db-3}k reaches the key of another database,
// so the right to SELECT must guard these names too.
type Place struct {
	DB database.Number // of the connection
	// Home is the database that the user has without SELECT. For a client it is DB. The console and the listings use the
	// names of database 0, but their Home is the database in which a client would start.
	Home database.Number
}

// In returns the place of a client in db.
func In(db database.Number) Place { return Place{DB: db, Home: db} }

// selectCommand has all that the rules ask about SELECT. The commands of scripts have no line for it.
var selectCommand = &command.Command{Name: "select", Categories: []string{"fast", "connection"}}

// Enters reports whether u can get from the database home to db.
func (u *User) Enters(home, db database.Number) bool {
	return db == home || u.Check(selectCommand, [][]byte{[]byte("SELECT"), strconv.AppendInt(nil, int64(db), 10)}).Reason == Allowed
}

// CheckAt is [User.Check] for a command that runs at a place. It also keeps u out of the databases that it cannot enter.
func (u *User) CheckAt(at Place, cmd *command.Command, argv [][]byte) Denial {
	if at.DB != 0 { // each key gets the prefix of DB, whatever it begins with
		return u.Check(cmd, argv)
	}
	if at.Home == 0 && !slices.ContainsFunc(argv, database.IsStoredName) {
		return u.Check(cmd, argv)
	}
	return u.check(cmd, argv, func(db database.Number) bool { return u.Enters(at.Home, db) })
}

// allowsStoredName is allowsKey for a key that may be in any database. A pattern that spells the prefix out, such as
// {millrace-db-3}log:*, grants the names that it matches. Any other pattern grants only a key that the user could also
// reach by entering its database.
func (s *Selector) allowsStoredName(need access, key []byte, enters func(database.Number) bool) bool {
	db := database.Of(key)
	entered := enters(db)
	if s.allKeys {
		return entered
	}
	return slices.ContainsFunc(s.keys, func(p keyPattern) bool {
		pattern := []byte(p.glob)
		if p.access&need != need || !glob.Match(pattern, key) {
			return false
		}
		if db != 0 && bytes.HasPrefix(glob.Prefix(pattern), []byte(database.PrefixStart)) {
			return true
		}
		return entered && glob.Match(pattern, db.Name(key))
	})
}
