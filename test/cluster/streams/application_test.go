package streams

import (
	"strings"
	"testing"

	"millrace/test/cluster"
)

// TestApplicationsOnSeveralNodes tries, in one cluster, the things for which clients of different nodes must agree.
func TestApplicationsOnSeveralNodes(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 1, Args: []string{"--default-db=1"}})
	queue, cache := cluster.AdminConn(t, c.Nodes[0]), cluster.AdminConn(t, c.Nodes[1])
	run := func(line string) string {
		return cluster.MustExec(t, 0, append(strings.Fields(line), "--addr", c.Nodes[2].Addr.Client)...)
	}
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	must(queue.Do("RPUSH", "celery", "job"))
	must(cache.Do("SELECT", "2"))
	must(cache.Do("FLUSHDB"))
	if out := run("status"); strings.Contains(out, "database-shared") {
		t.Errorf("each database is reached in one way:\n%s", out)
	}
	must(cache.Do("SELECT", "1"))
	must(cache.Do("SET", "page", "html"))
	cluster.Eventually(t, "a third node reports the shared database", func() bool {
		return strings.Contains(run("status"), "notice database-shared: database 1 ")
	})

	run("cluster set flushdb off")
	must(cache.Do("SELECT", "2"))
	cluster.Eventually(t, "FLUSHDB is refused", func() bool {
		_, err := cache.Do("FLUSHDB")
		return err != nil && strings.Contains(err.Error(), "cluster set flushdb on")
	})

	// The worker of a deleted user takes no job, although it waits on another node.
	must(queue.Do("ACL", "SETUSER", "worker", "on", ">secret", "~*", "+@all"))
	worker := cluster.AdminConn(t, c.Nodes[2])
	cluster.Eventually(t, "the worker logs in", func() bool { _, err := worker.Do("AUTH", "worker", "secret"); return err == nil })
	ended := make(chan error, 1)
	go func() { _, err := worker.Do("BRPOP", "jobs", "0"); ended <- err }()
	cluster.Eventually(t, "the worker waits", func() bool {
		list, _ := queue.Do("CLIENT", "LIST")
		return strings.Contains(string(list.Str), "flags=b")
	})
	must(queue.Pipeline([]string{"ACL", "DELUSER", "worker"}, []string{"RPUSH", "jobs", "job"}))
	if left, err := queue.Do("LLEN", "jobs"); <-ended == nil || left.Int != 1 {
		t.Errorf("the worker has taken the job: %d are left, %v", left.Int, err)
	}
}
