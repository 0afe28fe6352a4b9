package glob

import "strings"

// narrowBytes leaves room for the prefix of a database in the 256 bytes that a pattern of MILLRACE STREAMS, GROUPS or QUEUES may have.
const narrowBytes = 224

// Narrow returns a pattern of at most narrowBytes that matches name. For a long name it matches all names with the same
// beginning, so the caller has to compare the names that it finds.
func Narrow(name string) string {
	var pattern []byte
	for _, c := range []byte(name) {
		if len(pattern)+len(`\c*`) > narrowBytes {
			return string(pattern) + "*"
		}
		if strings.IndexByte(`\*?[`, c) >= 0 {
			pattern = append(pattern, '\\')
		}
		pattern = append(pattern, c)
	}
	return string(pattern)
}
