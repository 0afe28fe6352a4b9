package sentinel

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"millrace/internal/format/database"
)

// DefaultName is the name in the examples of Redis and of most client libraries.
const DefaultName = "mymaster"

// A Name is the name of a master, with the database that its clients use.
type Name struct {
	Text string
	DB   database.Number
}

// ParseNames reads items of the form NAME or NAME=DATABASE. A bare name gets defaultDB, or 1 if that is 0,
// because job frameworks need a numbered database. The result is sorted.
func ParseNames(items []string, defaultDB int) ([]Name, error) {
	var names []Name
	for _, item := range items {
		text, number, numbered := strings.Cut(item, "=")
		if !numbered {
			number = strconv.Itoa(cmp.Or(defaultDB, 1))
		}
		text = strings.TrimSpace(text)
		db, err := strconv.Atoi(strings.TrimSpace(number))
		switch {
		case text == "" && !numbered: // a comma at the end
			continue
		case text == "" || strings.ContainsFunc(text, unicode.IsSpace) || strings.ContainsAny(text, ":/"):
			return nil, fmt.Errorf("%q is not NAME or NAME=DATABASE; a name has no space, colon or slash", item)
		case err != nil || db < 0 || db >= database.Count:
			return nil, fmt.Errorf("the database in %q is not a number from 0 to %d", item, database.Count-1)
		case slices.ContainsFunc(names, func(n Name) bool { return n.Text == text }):
			return nil, fmt.Errorf("the name %q is given twice", text)
		}
		names = append(names, Name{text, database.Number(db)})
	}
	slices.SortFunc(names, func(a, b Name) int { return strings.Compare(a.Text, b.Text) })
	return names, nil
}

// String returns the form that ParseNames reads.
func (n Name) String() string { return fmt.Sprintf("%s=%d", n.Text, n.DB) }
