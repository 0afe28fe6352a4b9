package migrate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"millrace/admin"
	"millrace/internal/format/database"
)

// EachDatabase runs an import for each of the databases, one after another, and adds their counts to those of im. Each
// has Into set to the number of its database in the target. If an import is to write, all databases are checked for keys
// first. A database that differs does not end the run, so that the counts cover all.
func (im *Import) EachDatabase(numbers []uint64, writes bool, run func(*Import) error) error {
	imports := make([]*Import, len(numbers))
	for i, n := range numbers {
		into, err := im.Renumber.place(n)
		if err != nil {
			return err
		}
		imports[i] = im.oneOf(route{From: n, Into: into})
		_, err = imports[i].cluster()
		if err == nil && writes {
			err = imports[i].checkEmpty()
		}
		if err != nil {
			return imports[i].inDatabase(err)
		}
	}
	defer im.collect(imports)
	var differences []error
	for _, one := range imports {
		switch err := run(one); {
		case errors.Is(err, ErrDiffers):
			differences = append(differences, one.inDatabase(err))
		case err != nil:
			return one.inDatabase(err)
		}
	}
	return errors.Join(differences...)
}

// eachUsed is EachDatabase for AllDatabases. A dry run ends with the error of CheckTarget.
func (im *Import) eachUsed(source survey, writes bool, run func(*Import) error) error {
	numbers, err := im.neededDatabases(source)
	if err != nil {
		return err
	}
	return im.EachDatabase(numbers, writes, func(db *Import) error {
		if err := run(db); err != nil || !db.DryRun {
			return err
		}
		return db.CheckTarget()
	})
}

// eachDatabaseOf is eachUsed for a server. run gets it with the number of the database.
func (im *Import) eachDatabaseOf(source Redis, writes bool, run func(*Import, Redis) error) error {
	used, err := source.survey(im.target.ctx, im.Renumber)
	if err != nil {
		return err
	}
	return im.eachUsed(used, writes, func(db *Import) error { return run(db, source.in(db.database)) })
}

// neededDatabases returns the databases of the source that have keys, and database 0. It returns an error if one with keys
// has no place in the target, unless the import may leave it out.
func (im *Import) neededDatabases(source survey) (numbers []uint64, err error) {
	if err := im.Renumber.check(); err != nil {
		return nil, err
	}
	for _, n := range slices.Sorted(maps.Keys(source)) {
		switch _, err := im.Renumber.place(n); {
		case err == nil && (source[n] || n == 0):
			numbers = append(numbers, n)
		case err != nil && source[n] && im.needsEveryDatabase():
			return nil, err
		}
	}
	return numbers, nil
}

// needsEveryDatabase reports whether an import of all databases refuses to begin if one of them has no place. Otherwise it
// counts that one as left out, as a plain copy has done since version 1.0.0.
func (o *Options) needsEveryDatabase() bool { return o.follows || len(o.Renumber) > 0 }

// oneOf returns an Import like im for one of all databases.
func (im *Import) oneOf(r route) *Import {
	db := im.into(r.Into)
	db.database, db.shared, db.oneOfAll, db.AllDatabases = r.From, r.Shared, true, false
	return db
}

// inDatabase puts the number of the import's database before err.
func (im *Import) inDatabase(err error) error {
	if im.database != im.Into {
		return fmt.Errorf("database %d, which is %d in the cluster: %w", im.database, im.Into, err)
	}
	return fmt.Errorf("database %d: %w", im.database, err)
}

// into returns an Import like im for another database of the target.
func (im *Import) into(number uint64) *Import {
	o := im.Options
	o.Target, o.Into = selecting(o.Target, number), number
	return NewImport(im.target.ctx, o)
}

// selecting returns a Server whose connections have selected a database.
func selecting(s Server, number uint64) Server {
	return func(ctx context.Context) (*admin.Conn, error) {
		c, err := s(ctx)
		if err != nil {
			return nil, err
		}
		if _, err := c.Do("SELECT", fmt.Sprint(number)); err != nil {
			c.Close()
			return nil, err
		}
		return c, nil
	}
}

// takenElsewhere reports whether another import of EachDatabase takes a database of the source. The import of database 0
// counts those that have no place in the target.
func (im *Import) takenElsewhere(number uint64) bool {
	if !im.oneOfAll {
		return false
	}
	_, noPlace := im.Renumber.place(number)
	return noPlace == nil || im.database != 0
}

// checkStoredNames returns an error unless the target can take an export with the stored names of a numbered database. It
// needs connections in database 0, and a cluster that has the other database.
func (im *Import) checkStoredNames(db database.Number, writes bool) error {
	about, err := im.target.info("cluster")
	if err == nil && about["cluster_enabled"] == "0" {
		err = errors.New("an export keeps the numbers of its databases, so --addr must end with /0")
	}
	other := im.into(uint64(db))
	other.Match = Pattern(db.Name([]byte(im.Match)))
	if err == nil {
		_, err = other.cluster()
	}
	if err == nil && writes {
		err = other.CheckTarget()
	}
	if err != nil {
		return fmt.Errorf("it has keys of database %d: %w", db, err)
	}
	return nil
}
