package workload

import (
	"context"
	"strconv"
	"time"
)

// smallSizes are the numbers of partitions that grow converts a stream to, and then scales it to.
var smallSizes = []int{2, 4}

// grow is a client that converts and then scales a stream, each after a pause. It calls done after each OK.
func (e *Era) grow(ctx context.Context, id uint64, name string, pause time.Duration, done func(partitions int)) {
	s := e.env.session(id, int(id))
	defer s.drop()
	for i, n := range smallSizes {
		change := []string{"XPART", "SCALE", name, strconv.Itoa(n)}
		if i == 0 {
			change = []string{"XPART", "CONVERT", name, strconv.Itoa(n), "BY", keyField}
		}
		sleep(ctx, pause)
		r, err := e.ask(ctx, s, change...)
		if r.isError() {
			e.env.Book.Add("reply", "%v", err)
		}
		if err != nil {
			return
		}
		done(n)
	}
}
