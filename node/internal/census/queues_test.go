package census

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"millrace/admin"
	cells "millrace/admin/figures"
	"millrace/internal/base/level"
	"millrace/internal/format/changes"
	"millrace/internal/protocol/call"
	"millrace/router/fanout"
)

func TestLifeOfAQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.do("LPUSH jobs a b c")
		c := r.running(1 << 20)
		want := func(when, text string) {
			t.Helper()
			q := r.queue(c, "jobs")
			got := fmt.Sprintf("%s depth=%d added=%d taken=%d in=%v out=%v waiting=%d leases=%d oldest=%s", q.Type, q.Depth, q.Added, q.Taken, q.InRate, q.OutRate, q.Waiting, q.Leases, cells.OldestWait(&q))
			if got != text {
				t.Errorf("%s:\n got %s\nwant %s", when, got, text)
			}
		}
		want("under a new leader", "list depth=3 added=0 taken=0 in=-1 out=-1 waiting=0 leases=0 oldest=1.0 ms")
		for range 20 {
			r.do("LPUSH jobs j")
		}
		r.do("RPOP jobs")
		r.do("_POP 0123456789abcdef BRPOP jobs 0")
		r.wait(9 * time.Second)
		want("while it grows", "list depth=21 added=20 taken=2 in=2 out=0.2 waiting=0 leases=1 oldest=10 s")
		r.wait(20 * time.Second)
		want("without a change", "list depth=21 added=20 taken=2 in=0 out=0 waiting=0 leases=1 oldest=30 s")

		r.do("DEL jobs")
		for range 10 { // the key comes and goes between two counts
			r.do("LPUSH jobs j")
			r.do("RPOP jobs")
		}
		r.locked(func() { r.waiting = map[string]changes.Workers{"jobs": {Calls: 4}, "jobs\x06\x163": {Calls: 4}} })
		r.wait(10 * time.Second)
		want("while workers keep it empty", "list depth=0 added=30 taken=33 in=1 out=3.1 waiting=4 leases=1 oldest=-")
		r.wait(2 * linger)
		want("while they wait", "list depth=0 added=30 taken=33 in=0 out=0 waiting=4 leases=1 oldest=-")
		r.locked(func() { r.waiting = nil })
		if r.wait(linger + time.Minute); len(r.figures(c).queues) != 0 {
			t.Errorf("left over: %+v", r.figures(c).queues)
		}
	})
}

func TestOldestElement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		for _, s := range r.Shards {
			s.State.SetLevel(level.Three)
		}
		r.do("RPUSH upgraded old")
		for _, s := range r.Shards {
			s.State.SetLevel(level.Four)
		}
		r.do("LPUSH left a")
		r.do("RPUSH right a")
		r.do("RPUSH {m}from a")
		r.do("RPUSH inserted a c")
		r.Sleep(time.Minute)
		for _, line := range []string{
			"RPUSH upgraded new", "LPUSH left b", "RPUSH right b", "LMOVE {m}from {m}to LEFT LEFT", "LINSERT inserted AFTER a b", "RPOP inserted",
			"ZADD overdue 1800000000 a 1900000000 b", "ZADD later 1800000062000 a", "ZADD ranks 17 a",
		} {
			r.do("%s", line)
		}
		c := r.running(1 << 20)
		r.wait(interval - time.Second)
		for name, ms := range map[admin.Text]int64{
			"upgraded": admin.Unknown, "left": 65_000, "right": 65_000, "{m}to": 5000, "inserted": 65_000, "overdue": 65_000, "later": 3000, "ranks": admin.Unknown,
		} {
			if q := r.queue(c, name); q.OldestMS != ms {
				t.Errorf("%s has waited %d ms, want %d", name, q.OldestMS, ms)
			}
		}
	})
}

// Thousands of sorted sets that change all the time leave a job queue its age, and its series.
func TestQueueAmongBusyKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		c := r.running(16 << 20)
		r.fill(2*maxAges, "ZADD {t}timeline%d 1800000000 a 1800000001 b")
		r.do("LPUSH {t}jobs a b")
		r.do("LPUSH {t}single a")
		r.do("LPUSH {t}reply a b c")
		r.do("EXPIRE {t}reply 100")
		r.wait(interval)
		var lists []admin.Text
		choice := (&Chooser{Top: 3}).Choose(c.Tables())
		for _, q := range choice.Queues {
			if q.Type == admin.ListQueue && q.OldestMS > 0 {
				lists = append(lists, q.Name)
			}
		}
		if fmt.Sprint(lists) != "[{t}jobs]" || len(choice.Queues) != 4 {
			t.Errorf("series for %d queues, among them the lists %v", len(choice.Queues), lists)
		}
		if choice = (&Chooser{Patterns: []string{"*"}}).Choose(c.Tables()); len(choice.Queues) != maxQueues || choice.LeftOut != 2*maxAges+3-maxQueues {
			t.Errorf("a pattern gives series to %d queues, and leaves out %d", len(choice.Queues), choice.LeftOut)
		}
		r.wait(2 * interval)
		l, _ := Queues.Part(t.Context(), c.Tables(), admin.Query{Match: "*", Sort: "age", Count: 1}, all)
		if l.Rows[0].OldestMS == admin.Unknown {
			t.Errorf("two counts later: %+v", l.Rows[0])
		}
	})
}

func TestQueuesOfAllDatabases(t *testing.T) {
	r := newRig(t)
	for _, key := range []string{"jobs", "{millrace-db-1}jobs", "{millrace-db-12}jobs", "{millrace-db-12}secret"} {
		r.do("LPUSH %s j", key)
	}
	tables := r.walked(1 << 20).Tables()
	for _, test := range []struct{ match, db, want string }{{"*", "", "0/jobs 1/jobs 12/jobs "}, {"j*", "12", "12/jobs "}, {"*", "0", "0/jobs "}, {"*db*", "", ""}} {
		q := admin.Query{Match: test.match, DB: test.db, Count: 10}
		part, _ := Queues.PartByType(t.Context(), tables, q, func(_ string, key []byte) bool { return string(key) != "{millrace-db-12}secret" })
		got := ""
		for _, row := range Queues.Merge(map[string]admin.Listing[admin.Queue]{"a": part}, q, nil).Rows {
			got += fmt.Sprintf("%d/%s ", row.DB, row.Name)
		}
		if got != test.want {
			t.Errorf("%+v: %s", test, got)
		}
	}
}

// A new leader shows an idle queue by its workers. A client that waits briefly for a reply gets no row.
func TestWorkersOfAnEmptyQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		c := r.running(1 << 20)
		for i := range 5 {
			r.locked(func() {
				r.waiting = map[string]changes.Workers{"marker": {Calls: 8, Sorted: true}, "jobs\x06\x163": {Calls: 8}, fmt.Sprint("reply", i): {Calls: 1}}
			})
			r.wait(interval)
		}
		if q := r.figures(c).queues; len(q) != 1 || q[0].Name != "marker" || q[0].Type != admin.SortedQueue || q[0].Waiting != 8 {
			t.Errorf("%+v", q)
		}
	})
}

// The rows of deleted lists do not take the memory of queues with jobs.
func TestDeletedListsGiveWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.do("RPUSH {t}stuck job")
		r.do("ZADD {t}retry 1800000000 job")
		c := r.running(1 << 20)
		for round := range 4 {
			r.fill(1000, fmt.Sprintf("RPUSH {t}tmp%d:%%d a b", round))
			r.fill(1000, fmt.Sprintf("DEL {t}tmp%d:%%d", round))
			if r.wait(interval); r.queue(c, "{t}stuck").Depth != 1 || r.queue(c, "{t}retry").Depth != 1 {
				t.Fatalf("round %d: a queue has lost its row", round)
			}
		}
	})
}

// A name that is too long for a list is reported only to those who would have seen it.
func TestLongNameIsLeftOut(t *testing.T) {
	r := newRig(t)
	r.do("LPUSH long%s j", strings.Repeat("g", maxName))
	tables, none := r.walked(1<<20).Tables(), func([]byte) bool { return false }
	for _, test := range []struct {
		match   string
		visible func([]byte) bool
		want    int64
	}{{"*", all, 1}, {"lo*", all, 1}, {"celery", all, 0}, {"*", none, 0}} {
		if l, _ := Queues.Part(t.Context(), tables, admin.Query{Match: test.match, Count: 1}, test.visible); l.LeftOut != test.want || l.Total != 0 {
			t.Errorf("%s: %+v", test.match, l)
		}
	}
}

// Operators delete jobs with the same commands with which some workers take them.
func TestDeletedJobIsNotTaken(t *testing.T) {
	const lrem, ltrim = "LREM jobs -1 j", "LTRIM jobs 0 -2"
	for name, test := range map[string]struct {
		lines []string
		pause time.Duration
		taken int64
	}{
		"a few deletions":     {[]string{lrem, ltrim, "LTRIM jobs 0 9"}, time.Minute, 0},
		"rare deletions":      {[]string{lrem, lrem}, 16 * time.Minute, 0},
		"one beside a worker": {[]string{lrem, "RPOP jobs"}, 0, 1},
		"a fast worker":       {slices.Repeat([]string{lrem, ltrim}, 6), 0, 12},
		"a slow worker":       {[]string{lrem, lrem, lrem}, 12 * time.Minute, 2},
		"the last jobs":       {[]string{"LREM jobs 0 j"}, 0, 20},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			r.do("LPUSH jobs%s", strings.Repeat(" j", 20))
			c := r.running(1 << 20)
			for _, line := range test.lines {
				r.wait(test.pause)
				r.do("%s", line)
			}
			if r.wait(interval); r.queue(c, "jobs").Taken != test.taken {
				t.Errorf("%s: %+v", name, r.queue(c, "jobs"))
			}
		})
	}
}

// A job whose lease returns again and again was added once and taken once.
func TestReturnedJobCountsOnce(t *testing.T) {
	for push, pop := range map[string]string{"LPUSH jobs a b": "BRPOP", "ZADD jobs 1 a 2 b": "BZPOPMIN"} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			c := r.running(1 << 20)
			r.do("%s", push)
			for range 3 {
				r.do("_POP 0123456789abcdef %s jobs 0", pop)
				r.wait(time.Minute)
				r.locked(func() {
					shard, _ := r.shardOf([]byte("jobs"))
					r.Do([]fanout.Call{{Shard: shard, Kind: call.Write, Cmds: [][][]byte{{[]byte("_RETURN")}}, Proto: 3}})
				})
				r.wait(interval)
			}
			if q := r.queue(c, "jobs"); q.Depth != 2 || q.Added != 2 || q.Taken != 1 {
				t.Errorf("%s: %+v", pop, q)
			}
			r.do("%s jobs 0", pop)
			r.do("%s jobs 0", pop)
			if r.wait(interval); r.queue(c, "jobs").Taken != 2 {
				t.Errorf("%s at last: %+v", pop, r.queue(c, "jobs"))
			}
		})
	}
}

func TestDeadJobsHaveSeries(t *testing.T) {
	r := newRig(t)
	r.fill(10, "ZADD {t}timeline%d 1 a 2 b")
	r.do("ZADD rq:failed:mail 1 a")
	var names []admin.Text
	for _, q := range (&Chooser{Top: 1}).Choose(r.walked(1 << 20).Tables()).Queues {
		names = append(names, q.Name)
	}
	if len(names) != 2 || names[1] != "rq:failed:mail" {
		t.Errorf("series for %v", names)
	}
}

func TestRulesWatchTheSameDeadJobs(t *testing.T) {
	rules, err := os.ReadFile("../../../deploy/prometheus/millrace.rules.yml")
	pattern := strings.TrimSuffix(strings.TrimPrefix(deadJobs.String(), "^("), ")$")
	if err != nil || !strings.Contains(string(rules), `queue=~"`+pattern+`"`) {
		t.Errorf("the rules lack the pattern %s: %v", pattern, err)
	}
}
