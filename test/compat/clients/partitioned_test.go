package clients

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/redis/go-redis/v9"
)

// partitioned runs a client's test, unchanged, on a partitioned stream. The session's first read wants two entries, and
// may get those of one partition only: with four partitions, each has as many by then.
func partitioned(field string, run func(*testing.T, *site)) func(*testing.T, *site) {
	return func(t *testing.T, s *site) {
		c := redis.NewClient(&redis.Options{Addr: s.addrs[0]})
		defer c.Close()
		if err := c.Do(t.Context(), "XPART", "CREATE", s.key, 4, "BY", field).Err(); err != nil {
			t.Fatal(err)
		}
		run(t, s)
	}
}

func redisPyPipelines(t *testing.T, s *site) {
	runProgram(t, s, systemPython, append([]string{"testdata/pipelines.py", s.key}, s.addrs...)...)
}

// watermill builds a program with a module of its own, which keeps Watermill out of Millrace's dependencies.
func watermill(t *testing.T, s *site) {
	bin := filepath.Join(t.TempDir(), "watermill")
	if out, err := exec.Command("go", "build", "-C", "testdata/watermill", "-buildvcs=false", "-o", bin).CombinedOutput(); err != nil {
		t.Fatalf("build: %v\n%s", err, out)
	}
	runProgram(t, s, bin, s.key, s.addrs[1])
}
