package migrate

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"millrace/admin"
	"millrace/internal/format/database"
	"millrace/stream/rdb"
)

// survey has the databases of a source, with true for those that have keys. It always has database 0.
type survey map[uint64]bool

// Databases returns 0, and those of the databases 1 to 15 that have keys.
func (r Redis) Databases(ctx context.Context) ([]uint64, error) {
	s, err := r.survey(ctx, nil)
	return s.usedBelow(database.Count), err
}

// FileDatabases returns 0, and those of the databases 1 to 15 that the files of Redis at path use; see [Import.Files].
func FileDatabases(path string) ([]uint64, error) {
	s, err := surveyFiles(path)
	return s.usedBelow(database.Count), err
}

func (s survey) usedBelow(end uint64) []uint64 {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s)), func(n uint64) bool { return n >= end || n != 0 && !s[n] })
}

// survey is surveyServer for the whole source. A node of a Redis Cluster counts only its own keys, so each master is asked.
func (r Redis) survey(ctx context.Context, renumbered Renumbering) (survey, error) {
	servers, err := r.keyHolders(ctx)
	if err != nil {
		return nil, err
	}
	whole := make(survey)
	for _, server := range servers {
		part, err := surveyServer(ctx, server, renumbered)
		if err != nil {
			return nil, err
		}
		for n, hasKeys := range part {
			whole[n] = whole[n] || hasKeys
		}
	}
	return whole, nil
}

// keyHolders returns servers that together answer for all keys of the source. Any one node of Millrace does so, and
// the others may be out of reach.
func (r Redis) keyHolders(ctx context.Context) (servers []Server, err error) {
	c, err := r.seed(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	cluster, err := readInfo(c, "cluster")
	if err != nil && !admin.Refused(err, "ERR", "NOPERM") { // a managed server may lack INFO
		return nil, fmt.Errorf("the source: %w", err)
	}
	millrace, _ := readInfo(c, "millrace") // without an answer, the masters are asked
	if cluster["cluster_enabled"] != "1" || millrace["cluster_id"] != "" {
		return []Server{r.seed}, nil
	}
	masters, err := r.masters(ctx)
	for _, m := range masters {
		servers = append(servers, m.connect)
	}
	return servers, err
}

// surveyServer looks at the databases 0 to 15 of a server, at those that are renumbered, and at any other that has keys.
func surveyServer(ctx context.Context, server Server, renumbered Renumbering) (survey, error) {
	c, err := server(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	lines, err := readInfo(c, "keyspace")
	if err != nil && !admin.Refused(err, "ERR", "NOPERM") { // a managed server may lack INFO
		return nil, fmt.Errorf("the source: %w", err)
	}
	numbers := slices.AppendSeq(slices.Collect(maps.Keys(renumbered)), maps.Keys(lines.keyspace()))
	for n := range uint64(database.Count) {
		numbers = append(numbers, n)
	}
	slices.Sort(numbers)
	s := survey{0: false}
	for _, n := range slices.Compact(numbers) {
		replies, err := c.Pipeline([]string{"SELECT", fmt.Sprint(n)}, []string{"DBSIZE"})
		switch err = cmp.Or(err, firstRefusal(replies)); {
		case admin.Refused(err, "ERR"): // a Redis Cluster, or a server with fewer databases
			return s, nil
		case err != nil:
			return nil, fmt.Errorf("database %d of the source: %w", n, err)
		}
		s[n] = replies[1].Int > 0
	}
	return s, nil
}

// surveyFiles finds the databases that the files of Redis at path use.
func surveyFiles(path string) (survey, error) {
	files, err := filesOf(path)
	if err != nil {
		return nil, err
	}
	s := survey{0: false}
	for _, file := range files {
		err := mapped(file, func(b []byte) (err error) {
			if !onlyCommands(b) {
				b, err = rdb.ReadFile(b, rdb.Place{}, func(k *rdb.Key) error {
					s[k.Database] = true
					return nil
				})
			}
			if err != nil {
				return err
			}
			return eachCommand(b, func(_ []string, at place) { s[at.Database] = true })
		})
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
	}
	return s, nil
}
