package main

import (
	"strings"
	"testing"
)

func TestWithoutPasswords(t *testing.T) {
	for line, want := range map[string]string{
		"server --requirepass a=b --data d":                 "server --requirepass *** --data d",
		"server --requirepass=a=b --requirepass c":          "server --requirepass=*** --requirepass *",
		"server --requirepass= --requirepass-file file":     "server --requirepass= --requirepass-file file",
		"server --requirepass":                              "server --requirepass",
		"bench --password abc":                              "bench --password ***",
		"config set RequirePass abc":                        "config set RequirePass ***",
		"acl set ann on >new <old ~*":                       "acl set ann on >*** <*** ~*",
		"stream add s f >5":                                 "stream add s f >5",
		"server --otlp-endpoint=https://ann:a@b@host:1/a@b": "server --otlp-endpoint=https://ann:***@host:1/a@b",
		"status --addr redis://ann@a:1,redis://ann@b:1":     "status --addr redis://ann@a:1,redis://ann@b:1",
	} {
		if got := strings.Join(withoutPasswords(strings.Fields("millrace " + line))[1:], " "); got != want {
			t.Errorf("%s: %s", line, got)
		}
	}
}
