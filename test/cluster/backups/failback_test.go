package backups

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"millrace/admin"
	"millrace/node/mirror"
	"millrace/test/cluster"
)

// A worker holds a job on its only delivery, and finishes it once the failback gives out no more. The first failback is given up.
func TestFailBackLetsWorkersFinish(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	a, b := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 1}).Nodes[0], cluster.Start(t, cluster.Options{Nodes: 1, Shards: 1}).Nodes[0]
	cluster.MustExec(t, 0, "mirror", "create", "dc", "--from", a.Addr.Client, "--addr", b.Addr.Client, "--yes")
	cluster.MustExec(t, 0, "mirror", "promote", "dc", "--addr", b.Addr.Client, "--yes")
	worker := cluster.NewClient(b.Addr.Client)
	defer worker.Close()
	if err := cluster.RunLines(worker, "XGROUP CREATE q g 0 MKSTREAM; XGROUP CFGSET q g MAX-DELIVERIES 1; XADD q 1 f v; XREADGROUP GROUP g w STREAMS q >"); err != nil {
		t.Fatal(err)
	}
	f := mirror.FailBack{
		Name: "dc", Here: cluster.AdminConn(t, a), There: cluster.AdminConn(t, b), From: b.Addr.Client, Grace: time.Minute,
		Confirm: func(mirror.Stakes) error { return nil }, Progress: func(string, ...any) {},
		Unfinished: func(busy mirror.Groups) { t.Errorf("%v are busy", busy.Names) },
	}
	ended := make(chan error, 1)
	begin := func() {
		go func() { ended <- f.Run(t.Context()) }()
		cluster.Eventually(t, "deliveries stop", func() bool { return cluster.RunLines(worker, "XAUTOCLAIM q g idle 3600000 0") != nil })
	}
	begin()
	if out := cluster.MustExec(t, 0, "mirror", "promote", "dc", "--addr", b.Addr.Client, "--yes"); !strings.Contains(out, "Gives up the failback") {
		t.Errorf("the promotion of a draining mirror prints\n%s", out)
	}
	if err := <-ended; !strings.Contains(fmt.Sprint(err), "gives up") || !strings.Contains(f.Advice(), "still takes the writes") {
		t.Fatalf("a failback that was given up ends with %v. %s", err, f.Advice())
	}
	begin()
	if said := cluster.MustExec(t, 10, "status", "--addr", b.Addr.Client); !strings.Contains(said, `mirror "dc" gives out no jobs`) {
		t.Errorf("the status says: %s", said)
	}
	if err := cluster.RunLines(worker, "XCLAIM q g w 0 1 JUSTID; XADD q 2 f result"); err != nil {
		t.Errorf("the worker cannot go on: %v", err)
	}
	const finish = "redis.call('XACK', 'q', 'g', 1) return redis.call('XREADGROUP', 'GROUP', 'g', 'w', 'STREAMS', 'q', '>')"
	if next, err := cluster.AdminConn(t, b).Do("EVAL", finish, "1", "q"); !next.IsNull() || err != nil {
		t.Errorf("the worker's script gets %v, %v", next, err)
	}
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
	pending, _ := f.Here.Do("XPENDING", "q", "g", "-", "+", "9")
	next, err := f.Here.Do("XREADGROUP", "GROUP", "g", "w", "STREAMS", "q", ">")
	if len(pending.Elems) > 0 || admin.Plain(next) != "q,2-0,f,result" {
		t.Errorf("after the failback %v is pending, and the group gets %v, %v", pending, next, err)
	}
}

// A failback ends with b as a mirror of a, so b stops no deliveries unless it reaches a.
func TestNoDrainWithoutAWayBack(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	a, b := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 1}), cluster.Start(t, cluster.Options{Nodes: 1, Shards: 1}).Nodes[0]
	cluster.MustExec(t, 0, "mirror", "create", "dc", "--from", a.Nodes[0].Addr.Client, "--addr", b.Addr.Client, "--yes")
	cluster.MustExec(t, 0, "mirror", "promote", "dc", "--addr", b.Addr.Client, "--yes")
	a.Kill(a.Nodes[0])
	there := cluster.AdminConn(t, b)
	err := there.Operate(new(string), "MIRROR", "DRAIN", "dc")
	if m, _ := there.Mirror("dc"); m.State != "promoted" || !admin.Refused(err, "ERR the source") {
		t.Errorf("b is %s after %v", m.State, err)
	}
}

// The entries fall due one after another, so some do between the promotion of a and the first round of b.
func TestCleanFailBackSetsNothingAside(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	a, b := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 1}).Nodes[0], cluster.Start(t, cluster.Options{Nodes: 1, Shards: 1}).Nodes[0]
	cluster.MustExec(t, 0, "mirror", "create", "dc", "--from", a.Addr.Client, "--addr", b.Addr.Client, "--yes")
	cluster.MustExec(t, 0, "mirror", "promote", "dc", "--addr", b.Addr.Client, "--yes")
	there := cluster.AdminConn(t, b)
	for i := 1; i <= 60; i++ {
		if _, err := there.Do("XADD", "q", "DELAY", fmt.Sprint(i*50), "*", "n", fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
	}
	cluster.MustExec(t, 0, "mirror", "failback", "dc", "--from", b.Addr.Client, "--addr", a.Addr.Client, "--yes")
	cluster.Eventually(t, "b has each job once", func() bool {
		length, _ := there.Do("XLEN", "q")
		return length.Int == 60
	})
	if aside, err := there.Do("KEYS", "unmirrored:*"); len(aside.Elems) > 0 || err != nil {
		t.Errorf("b has set aside %v: %v", aside, err)
	}
}
