package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"millrace/admin"
	"millrace/internal/format/database"
	"millrace/stream/rdb"
)

// EachDatabase runs an import for each of the databases, one after another, and adds their counts to those of im. Each
// has Into set to its database. If an import is to write, all databases are checked for keys first. A database that
// differs does not end the run, so that the counts cover all.
func (im *Import) EachDatabase(numbers []uint64, writes bool, run func(*Import) error) error {
	imports := make([]*Import, len(numbers))
	for i, n := range numbers {
		imports[i] = im.into(n)
		imports[i].oneOfAll = true
		_, err := imports[i].cluster()
		if err == nil && writes {
			err = imports[i].checkEmpty()
		}
		if err != nil {
			return fmt.Errorf("database %d: %w", n, err)
		}
	}
	defer im.collect(imports)
	var differences []error
	for _, one := range imports {
		switch err := run(one); {
		case errors.Is(err, ErrDiffers):
			differences = append(differences, fmt.Errorf("database %d: %w", one.Into, err))
		case err != nil:
			return fmt.Errorf("database %d: %w", one.Into, err)
		}
	}
	return errors.Join(differences...)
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
// counts those that Millrace does not have.
func (im *Import) takenElsewhere(number uint64) bool {
	return im.oneOfAll && (number < database.Count || im.database != 0)
}

// Databases returns 0, and those of the databases 1 to 15 that have keys.
func (r Redis) Databases(ctx context.Context) ([]uint64, error) {
	c, err := r.connect(ctx, r.Addr)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	numbers := []uint64{0}
	for n := uint64(1); n < database.Count; n++ {
		replies, err := c.Pipeline([]string{"SELECT", fmt.Sprint(n)}, []string{"DBSIZE"})
		switch err = cmp.Or(err, firstRefusal(replies)); {
		case admin.Refused(err, "ERR"): // a Redis Cluster, or a server with fewer databases
			return numbers, nil
		case err != nil:
			return nil, fmt.Errorf("database %d of the source: %w", n, err)
		case replies[1].Int > 0:
			numbers = append(numbers, n)
		}
	}
	return numbers, nil
}

// FileDatabases returns 0, and those of the databases 1 to 15 that the files of Redis at path use; see [Import.Files].
func FileDatabases(path string) ([]uint64, error) {
	files, err := filesOf(path)
	if err != nil {
		return nil, err
	}
	used := [database.Count]bool{0: true}
	note := func(number uint64) {
		if number < database.Count {
			used[number] = true
		}
	}
	for _, file := range files {
		err := mapped(file, func(b []byte) (err error) {
			if !onlyCommands(b) {
				b, err = rdb.ReadFile(b, rdb.Place{}, func(k *rdb.Key) error {
					note(k.Database)
					return nil
				})
			}
			if err != nil {
				return err
			}
			return eachCommand(b, func(_ []string, at place) { note(at.Database) })
		})
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
	}
	var numbers []uint64
	for n, is := range used {
		if is {
			numbers = append(numbers, uint64(n))
		}
	}
	return numbers, nil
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
