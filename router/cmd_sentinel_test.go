package router

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/protocol/acl"
	"millrace/router/sentinel"
)

// A node of version 1.0 would lock such a user out.
func TestRulesAboutNewCommandsNeedTheLevel(t *testing.T) {
	for rule, isNew := range map[string]bool{
		"+SENTINEL": true, "-sentinel|masters": true, "(~a +sentinel)": true, "+millrace|keysizes": true, "+@connection": false, "~sentinel": false,
	} {
		u, err := acl.NewDefault("").Apply(Commands(), []string{"resetkeys", rule})
		if err != nil {
			t.Fatal(err)
		}
		before, _ := u.NewerRule(level.Four)
		if after, _ := u.NewerRule(level.NewCommandRules); (before != "") != isNew || after != "" {
			t.Errorf("%s: level 4 refuses %q, and the next one %q", rule, before, after)
		}
	}
}

// So would a node of version 1.1.
func TestRulesAboutNewSubcommandsOfSentinelNeedTheLevel(t *testing.T) {
	for rule, isNew := range map[string]bool{
		"+sentinel|myid": true, "(~a +sentinel|ckquorum)": true, "-sentinel|failover": true, "+sentinel": false, "+sentinel|master": false, "+sentinel|masters": false,
	} {
		u, err := acl.NewDefault("").Apply(Commands(), []string{"resetkeys", rule})
		if err != nil {
			t.Fatal(err)
		}
		before, _ := u.NewerRule(level.Five)
		if after, _ := u.NewerRule(level.MoreSentinelRules); (before != "") != isNew || after != "" {
			t.Errorf("%s: level 5 refuses %q, and the next one %q", rule, before, after)
		}
	}
}

// twoOfThree is a sentinel.Cluster in which node 0 reaches node 1, and both are ready unless they stop.
type twoOfThree struct {
	sentinel.Cluster
	stopping bool
}

func (c *twoOfThree) Report() sentinel.Report {
	return sentinel.Report{Node: nodeID(0), Ready: !c.stopping, Stopping: c.stopping, Quorate: true}
}

func (c *twoOfThree) Exchange(context.Context, sentinel.Report) []sentinel.Report {
	r := c.Report()
	r.Node, r.Addr = nodeID(1), "second:26379"
	return []sentinel.Report{r}
}

func (*twoOfThree) Others() []string { return []string{nodeID(1), nodeID(2)} }

func (*twoOfThree) Deposed() {}

// newSentinelRig returns a rig for each port of a node with the name jobs.
func newSentinelRig(t *testing.T) (clients, sentinels *rig, nodes *twoOfThree) {
	l, nodes := listen(t), &twoOfThree{}
	g, _ := newFeedRig(t, 1, func(c *Config) {
		c.Sentinel, c.SentinelListener = sentinel.New([]sentinel.Name{{Text: "jobs", DB: 1}}, nodes), l
	})
	return g, &rig{t: t, cl: g.cl, r: g.r, listener: l}, nodes
}

func TestSentinelPort(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		g, port, nodes := newSentinelRig(t)
		c := port.dial()
		c.want("ROLE", `["sentinel", ["jobs"]]`)
		c.want("SENTINEL MYID", fmt.Sprintf("%q", nodeID(0)))
		c.want("SENTINEL CKQUORUM jobs", "+"+fmt.Sprintf(textQuorum, 2))
		c.want("SENTINEL SENTINELS jobs", fmt.Sprintf(`[["name", %q, "ip", "second", "port", "26379", "runid", %[1]q, "flags", "sentinel"]]`, nodeID(1)))
		c.want("SENTINEL GET-MASTER-ADDR-BY-NAME jobs", g.dial().do("SENTINEL GET-MASTER-ADDR-BY-NAME jobs"))
		c.want("PUBLISH news hello", "-"+textOnlyHello)
		for _, line := range []string{"GET k", "SELECT 1", "MULTI", "EVAL return 0", "SSUBSCRIBE news", "MONITOR", "MILLRACE STATUS"} {
			c.wantStart(line, "-ERR unknown command")
		}
		if got := c.do("HELLO 2"); !strings.Contains(got, `"mode", "sentinel", "modules"`) {
			t.Errorf("HELLO: %s", got)
		}
		if got := c.do("INFO"); !strings.Contains(got, "redis_mode:sentinel") || !strings.Contains(got, "name=jobs,status=ok") || strings.Contains(got, "role:") {
			t.Errorf("INFO: %s", got)
		}
		nodes.stopping = true
		c.send("SENTINEL GET-MASTER-ADDR-BY-NAME jobs")
		c.ended() // in place of a null
	})
}

func TestOnlyTheNodePublishesEvents(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		g, port, _ := newSentinelRig(t)
		app, here, there := g.dial(), g.dial(), port.dial()
		for _, c := range []*client{here, there} {
			c.want("PSUBSCRIBE *", `["psubscribe", "*", :1]`)
		}
		for _, channel := range []string{"+switch-master", "+reboot", "+sentinel", "-odown", "failover-end"} {
			app.wantStart("PUBLISH "+channel+" x", "-ERR only the node itself")
			app.wantStart("SPUBLISH "+channel+" x", "-ERR only the node itself")
			app.transact("PUBLISH " + channel + " x")
			app.wantStart("EVAL return(redis.call('PUBLISH',ARGV[1],'x')) 1 k "+channel, ":")
		}
		app.want("PUBLISH news hello", ":1")
		here.hears(`["pmessage", "*", "news", "hello"]`)

		g.r.SwitchMaster("jobs", nodeID(1), nodeID(2))
		nodes := g.r.topology().Nodes()
		old, next := fmt.Sprint(nodes[1].Host, " ", nodes[1].Port), fmt.Sprint(nodes[2].Host, " ", nodes[2].Port)
		for _, c := range []*client{here, there} {
			c.hears(`["pmessage", "*", "+sdown", "master jobs `+old+`"]`, `["pmessage", "*", "+odown", "master jobs `+old+` #quorum 2/2"]`,
				`["pmessage", "*", "+switch-master", "jobs `+old+" "+next+`"]`)
		}
	})
}

func TestReleaseSentinelClients(t *testing.T) {
	for _, tc := range []struct {
		line               string
		byMaster, byOthers bool
	}{
		{"PING", true, false}, {"SELECT 1", true, false}, {"SUBSCRIBE news", true, false},
		{"SUBSCRIBE +switch-master", true, true}, {"PSUBSCRIBE [-+]sdown", true, true},
		{"CLUSTER SLOTS", false, false}, {"READONLY", false, false}, {"MONITOR", false, false}, {"MILLRACE STATUS", false, false},
	} {
		runInBubble(t, tc.line, func(t *testing.T) {
			g, _, _ := newSentinelRig(t)
			for wasMaster, closes := range map[bool]bool{true: tc.byMaster, false: tc.byOthers} {
				c := g.dial()
				c.do(tc.line)
				if g.r.ReleaseSentinelClients(wasMaster); closes {
					c.ended()
				} else {
					c.unanswered("a connection that stays", time.Second)
				}
				c.nc.Close()
			}
		})
	}
}
