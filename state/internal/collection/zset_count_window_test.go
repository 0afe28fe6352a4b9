package collection_test

import (
	"fmt"
	"testing"

	"millrace/state/statetest"
)

func TestCountOfNearlyAllIsCheap(t *testing.T) {
	r := statetest.NewRig(t)
	add := []string{"ZADD", "z"}
	for i := range 5000 {
		add = append(add, fmt.Sprint(i), fmt.Sprint(i))
	}
	r.Run(statetest.Argv(add...))
	r.Do("ZREMRANGEBYSCORE z -inf 0")
	for _, tc := range []struct {
		scores       string
		want, maxOps int
	}{
		{"1 +inf", 4999, 60}, {"(2 (4999", 4996, 60}, {"-inf 4950", 4950, 500}, {"10 19", 10, 30}, {"1000 2999", 2000, 3000},
	} {
		ops, reply := r.WorksOn(statetest.Commands("ZCOUNT z " + tc.scores)[0])
		if int(reply.Int) != tc.want || ops > tc.maxOps {
			t.Errorf("%s: %d members, in %d operations", tc.scores, reply.Int, ops)
		}
	}
}
