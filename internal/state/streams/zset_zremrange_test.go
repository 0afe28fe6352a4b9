package streams_test

import (
	"fmt"
	"strings"
	"testing"
)

// TestRemoveLargeMembers removes more bytes than one step may. A step stops, and a script pays from its budget.
func TestRemoveLargeMembers(t *testing.T) {
	c := caller{rig: newRig(t)}
	for i := range 600 {
		c.run(argvOf("ZADD", "z", fmt.Sprint(i), fmt.Sprint(i, strings.Repeat("x", 60_000))))
	}
	const remove = `return redis.call('zremrangebyrank', KEYS[1], 0, ARGV[1])`
	c.wantShown("ZREMRANGEBYRANK z 0 299", "16 MiB")
	c.want(remove, "1 z 590", "OVERBUDGET")
	c.want(remove, "1 z 299", ":300")
	c.wantShown("_ZREMRANKS z 0 289", `[:279, "0", "10"]`)
	c.wantShown("ZCARD z", ":21")
}
