package cron

import (
	"bufio"
	"cmp"
	"os"
	"path/filepath"
	"regexp"
)

// builtInRules is the version of the table in Go 1.27, which serves where a machine has no file for a zone. Later releases of Go
// have later tables, and none tells a program its version. Replicas use it to judge a correction of a schedule, so once a release
// has it, another value needs a feature level.
const builtInRules = "2026c"

// versionLine begins tzdata.zi. Versions sort as text: 2025z, 2025za, 2026a.
var versionLine = regexp.MustCompile(`^# version (\d{4}[a-z]{1,8})`)

// zoneDir returns the directory in which time.LoadLocation looks first.
func zoneDir() string { return cmp.Or(os.Getenv("ZONEINFO"), "/usr/share/zoneinfo") }

// Rules returns the version of this machine's zone files, such as "2026b". It is empty if there are none, or if they name none.
// Like time.LoadLocation it reads the disk each time, so an update of the files takes effect at once.
func Rules() string {
	f, err := os.Open(filepath.Join(zoneDir(), "tzdata.zi"))
	if err != nil {
		return ""
	}
	defer f.Close()
	lines := bufio.NewScanner(f)
	lines.Scan() // after an error the line is empty
	if match := versionLine.FindStringSubmatch(lines.Text()); match != nil {
		return match[1]
	}
	return ""
}

// ShownRules is Rules for a person.
func ShownRules() string { return cmp.Or(Rules(), "unknown") }

// rulesOf is Rules for one zone. Some distributions have names such as Canada/Pacific in a package of their own. Without it, the
// offsets come from Go's table, and must not pass for current ones.
func rulesOf(zone string) string {
	if _, err := os.Stat(filepath.Join(zoneDir(), zone)); err != nil {
		return ""
	}
	return Rules()
}

// Newer reports whether rules are known to be later than others. Unknown rules replace none. They are most likely Go's table, so
// only rules that are later than that replace them.
func Newer(rules, others string) bool { return rules > cmp.Or(others, builtInRules) }
