package main

import "testing"

// Only a reply that confirms the whole append counts as an event.
func TestAppendReplies(t *testing.T) {
	for _, tt := range []struct {
		parse       func([]byte) (string, error)
		reply, want string // want is empty for a failure
	}{
		{appendedID, "*2\r\n$3\r\n5-0\r\n$3\r\n6-1\r\n", "5-0"},
		{appendedID, "-WRONGLAST The last ID is 5-0.\r\n", ""},
		{appendedID, "*2\r\n$3\r\n5-0\r\n-WRONGTYPE no\r\n", ""},
		{appendedSequence, `{"stream":"bench-events","seq":17}`, "17"},
		{appendedSequence, `{"error":{"code":400,"err_code":10071},"stream":"bench-events","seq":0}`, ""},
	} {
		if got, err := tt.parse([]byte(tt.reply)); got != tt.want || (err == nil) != (tt.want != "") {
			t.Errorf("%q: %q, %v; want %q", tt.reply, got, err, tt.want)
		}
	}
}
