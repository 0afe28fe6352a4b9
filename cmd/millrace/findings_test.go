package main

import (
	"regexp"
	"testing"

	"millrace/resp"
)

// A node that has just started has no points, and others may have unknown ones.
func TestDoctorShowsNoUnknownAsZero(t *testing.T) {
	addr := clientPort(t, "", func(words string) resp.Value {
		if words == "MILLRACE STATUS" {
			return resp.BulkString(`{"node_id":"a","healthy":true,"nodes":[{"id":"a"},{"id":"b"}]}`)
		}
		return resp.BulkString(`{"nodes":{"a":{"memory":[],"budget":[],"sync":[],"clock":[]},
			"b":{"memory":[1024,null],"budget":[2048,null],"sync":[null,null,0.002],"clock":[null]}}}`)
	})
	_, stdout, _ := execute(t, "doctor", "--dir", t.TempDir(), "--addr", addr)
	for _, want := range []string{
		`memory of a +ok +not measured yet`, `sync of a +ok +not measured yet`, `clock of a +ok +not measured yet`,
		`memory of b +ok +1.0 KiB of a budget of 2.0 KiB`, `sync of b +ok +2.0 ms`, `clock of b +ok +not measured yet`,
	} {
		if !regexp.MustCompile(want).MatchString(stdout) {
			t.Errorf("no %q in\n%s", want, stdout)
		}
	}
}
