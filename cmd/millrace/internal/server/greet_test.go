package server

import "testing"

func TestRedisCLI(t *testing.T) {
	for _, tc := range []struct {
		addr     string
		password bool
		want     string
	}{
		{"127.0.0.1:6379", false, "redis-cli -p 6379"},
		{"10.0.0.1:6379", true, "redis-cli -h 10.0.0.1 -p 6379 --askpass"},
	} {
		if got := redisCLI(tc.addr, tc.password); got != tc.want {
			t.Errorf("%s: %q, want %q", tc.addr, got, tc.want)
		}
	}
}
