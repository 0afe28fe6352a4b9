package mirrors

import "testing"

// Each stored address has its port.
func TestSourceIsStoredWithPorts(t *testing.T) {
	for from, want := range map[string]string{
		"db1, db2:7000":            "db1:6379,db2:7000",
		"::1":                      "[::1]:6379",
		"rediss://ann@db1":         "rediss://ann@db1:6379",
		"redis://db1:6379/0":       "redis://db1:6379/0",
		"db1,redis://db2:6379/1":   "",
		"redis://:secret@db1:6379": "",
	} {
		if got, err := checkSource(from); got != want || (err != nil) != (want == "") {
			t.Errorf("%q: %q, %v; want %q", from, got, err, want)
		}
	}
}
