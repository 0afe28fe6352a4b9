package address

import (
	"fmt"
	"strings"
	"testing"
)

func TestNamedDatabase(t *testing.T) {
	for list, want := range map[string]string{
		"a,redis://b": "0 false <nil>", "redis://a/0": "0 true <nil>", "a,redis://b?db=3,c/3": "3 true <nil>",
		"a/0,b/3": "0 false the URLs name two databases, 0 and 3", "a/x": `0 false "x" is not the number of a database`,
	} {
		servers, err := ParseList(list)
		if got := strings.TrimSpace(fmt.Sprintln(NamedDatabase(servers...))); err != nil || got != want {
			t.Errorf("%s: %s, %v; want %s", list, got, err, want)
		}
	}
}

func TestParseNodes(t *testing.T) {
	for list, want := range map[string]string{
		"db1":                         "db1:6379",
		"db1:":                        "db1:6379",
		" db1 , db2:7000":             "db1:6379,db2:7000",
		":7000":                       ":7000",
		"10.0.0.1":                    "10.0.0.1:6379",
		"::1":                         "[::1]:6379",
		"[::1]":                       "[::1]:6379",
		"[::1]:7000":                  "[::1]:7000",
		"fe80::1%eth0":                "[fe80::1%eth0]:6379",
		"redis://db1":                 "db1:6379",
		"REDIS://db1:7000/":           "db1:7000",
		"redis://db1/0?db=0":          "db1:6379",
		"redis://db1?dial_timeout=3s": "db1:6379",
		"rediss://[::1]":              "rediss://[::1]:6379",
		"db1:1,ann@db2":               "db1:1,redis://ann@db2:6379",
	} {
		servers, err := ParseNodes(list)
		var got []string
		for _, s := range servers {
			got = append(got, s.String())
		}
		if strings.Join(got, ",") != want || err != nil {
			t.Errorf("%q: %q, %v; want %q", list, got, err, want)
		}
	}
}

func TestRefusals(t *testing.T) {
	for list, cause := range map[string]string{
		"":                           "not HOST",
		"db1,":                       "not HOST",
		"db1 db2":                    "not HOST",
		"a:b:c":                      "not HOST",
		"[::1":                       "not HOST",
		"6379":                       "write 127.0.0.1:6379",
		"db1:65536":                  "no port",
		"http://db1":                 "redis[s]://",
		"redis://db1/1":              "database 1",
		"db1:6379/2":                 "database 2",
		"redis://db1?db=3":           "database 3",
		"redis://db1/x":              "not the number",
		"redis://db1/0?db=1":         "two databases",
		"redis://:hunter2@db1":       "has a password",
		"ann:hunter2@db1":            "has a password",
		"ann:hunter2,x@db1":          "redis[s]://",
		"redis://ann:1/hunter2@db1":  "redis[s]://",
		"redis://ann:hunter2#x@db1":  "redis[s]://",
		"redis://ann:hunter2%zz@db1": "redis[s]://",
	} {
		if _, err := ParseNodes(list); err == nil || !strings.Contains(err.Error(), cause) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v; want %q", list, err, cause)
		}
	}
}

func TestDatabase(t *testing.T) {
	const refused = -1
	for tail, want := range map[string]int{
		"": 0, "/": 0, "/0": 0, "/10": 10, "/3/": 3, "?db=4": 4, "/4?db=4": 4,
		"/x": refused, "/-1": refused, "/1/2": refused, "/1?db=2": refused, "/99999999999": refused,
	} {
		s, err := Parse("redis://old:6379" + tail)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := s.Database(); (err != nil) != (want == refused) || err == nil && int(got) != want {
			t.Errorf("%q: %d, %v", tail, got, err)
		}
	}
}

// FuzzWithPort checks that a complete address stays as it is.
func FuzzWithPort(f *testing.F) {
	for _, s := range []string{"db1", "[::1]", "::1", ":1", "rediss://ann@db1:1/2"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		server, err := Parse(s)
		if err != nil {
			return
		}
		if again, err := WithPort(server.HostPort, "1"); again != server.HostPort || err != nil {
			t.Errorf("%q is %q, and then %q: %v", s, server.HostPort, again, err)
		}
	})
}
