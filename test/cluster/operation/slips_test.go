package operation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/redis/go-redis/v9"

	"millrace/admin"
	"millrace/test/cluster"
	"millrace/test/cluster/internal/tiertest"
)

const (
	slipPassword = "the password of the applications"
	// slipRounds is the number of rounds that each intact node must serve during a slip: a second or more.
	slipRounds = 20
	// lastingRefusal is longer than any election on a busy machine.
	lastingRefusal = 20 * time.Second
	// coldBatch is a number of entries that exceeds the local limit of a stream.
	coldBatch = 512
)

// TestSlipsOfOneNode gives one node of three a wrong value of each setting that can reach the others, and takes it back.
// The other two serve throughout, and the cluster keeps its entries, settings, users and rules.
func TestSlipsOfOneNode(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	r := startSlipRig(t)
	for _, s := range slips {
		passed := t.Run(s.name, func(sub *testing.T) {
			r.c.ReportTo(sub)
			defer r.c.ReportTo(t)
			r.play(sub, s)
		})
		if !passed {
			return // later slips would meet a damaged cluster
		}
	}
}

// slipRig is a cluster with a password, users, certificates, rules and encrypted cold entries. Its one shard prefers the node that slips.
type slipRig struct {
	c       *cluster.Cluster
	slipped *cluster.Node
	intact  []*cluster.Node
	words   *strings.Replacer // see slip.args
	ledger  *cluster.Ledger
	users   []*slipUser // one for each intact node
	cold    int         // the entries of the stream "cold"
	shared  string      // sharedState before the first slip
	members string      // memberState then
}

func startSlipRig(t *testing.T) *slipRig {
	right, wrong := newTLSSite(t), newTLSSite(t)
	secret := right.put("secret", []byte("the secret of the cluster"))
	o := cluster.Options{Shards: 1, HTTPToken: "the secret of the cluster", Args: append(right.args(), "--ballast=0", "--peer-tls=yes",
		"--cluster-secret-file="+secret, "--http-token-file="+secret, "--requirepass-file="+right.put("password", []byte(slipPassword)),
		"--stream-policies-file="+right.put("rules", []byte("log:* TRIM-MAXAGE 30d")),
		"--tier="+t.TempDir(), "--tier-identity-file="+right.put("identity", newIdentity(t)))}
	r := &slipRig{c: cluster.Start(t, o), ledger: cluster.NewLedger()}
	cluster.WaitReplicas(t, r.c, 3)
	preferred := r.c.HealthyStatus(r.c.Nodes[0]).Shards[1].Preferred
	r.slipped = r.c.Nodes[slices.IndexFunc(r.c.Nodes, func(n *cluster.Node) bool { return n.ID() == preferred })]
	r.slipped.JoinThroughAll()
	r.intact = cluster.Others(r.c, r.slipped)

	o.Nodes = 1
	stranger, foreign := cluster.Start(t, o), cluster.Start(t, o)
	foreign.Terminate(foreign.Nodes[0])
	r.words = strings.NewReplacer(
		"WRONG_RULES_FILE", wrong.put("rules", []byte("* TRIM-MAXLEN 1")), "WRONG_RULES", "* TRIM-MAXLEN 1",
		"WRONG_CONFIG", wrong.put("config", []byte("replicas: 1\ndead-after: 1m\nlocality: zone=other\n")),
		"WRONG_SECRET", wrong.put("secret", []byte("the secret of another cluster")), "WRONG_BUCKET", t.TempDir(),
		"WRONG_IDENTITY", wrong.put("identity", newIdentity(t)), "WRONG_CERT", wrong.path("cert"), "WRONG_KEY", wrong.path("key"), "WRONG_CA", wrong.path("ca"),
		"FREE_PORT", cluster.MustFreePort(t), "INTACT_CLIENT", r.intact[0].Addr.Client, "STRANGER_GOSSIP", stranger.Nodes[0].Addr.Gossip,
		"FOREIGN_DIR", foreign.Nodes[0].Dir, "EMPTY_DIR", filepath.Join(t.TempDir(), "empty"))

	r.must(t, "CONFIG", "SET", "requirepass", slipPassword) // from now on, the password is part of the cluster map
	r.must(t, "ACL", "SETUSER", "reader", "on", ">the password of a reader", "~*", "+@read")
	r.addCold(t)
	cluster.Eventually(t, "all nodes have the rules and the user", func() bool {
		r.shared = sharedState(r.slipped)
		return strings.Contains(r.shared, "TRIM-MAXAGE") && strings.Contains(r.shared, "user reader") && r.keepsState(r.intact) == nil
	})
	r.members = memberState(r.c.HealthyStatus(r.intact[0]))

	ctx, stop := context.WithCancel(context.Background())
	var serving sync.WaitGroup
	t.Cleanup(func() { stop(); serving.Wait() })
	for _, n := range r.intact {
		u := &slipUser{addr: n.Addr.Client, stream: fmt.Sprint("through-node-", n.Index+1), ledger: r.ledger}
		r.users = append(r.users, u)
		serving.Go(func() { u.run(ctx) })
	}
	return r
}

func newIdentity(t *testing.T) []byte {
	t.Helper()
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	return []byte(id.String())
}

func (r *slipRig) play(t *testing.T, s slip) {
	c, n := r.c, r.slipped
	dir, addr := n.Dir, n.Addr
	c.Terminate(n)
	for arg := range strings.FieldsSeq(s.args) {
		n.AddArgs(r.words.Replace(arg))
		if other, ok := strings.CutPrefix(arg, "--data="); ok {
			n.Dir = r.words.Replace(other)
		}
	}
	if err := c.Launch(n); err != nil && !s.outside {
		t.Fatal(err)
	}
	if !s.outside {
		r.await(t, "the node has caught up", func() error { return errorUnless(cluster.CaughtUp(c, n)) })
		r.await(t, "the node leads", func() error {
			_, err := slipDo(r.intact[0], "MILLRACE", "SHARD", "TRANSFER", "1", n.ID())
			if s.tier || c.Leader(r.intact[0], 1) == n {
				return nil
			}
			return cmp.Or(err, errNotYet)
		})
	}
	if s.tier {
		r.addCold(t)
	}
	r.wantService(t, r.intact)
	r.await(t, fmt.Sprint("the status has one of ", s.named), func() error {
		st, err := c.Status(r.intact[0])
		if len(s.named) == 0 || slices.ContainsFunc(st.Problems, func(p admin.Problem) bool { return slices.Contains(s.named, p.Code) }) {
			t.Logf("the status says: %s", st.Why())
			return nil
		}
		return cmp.Or(err, errNotYet)
	})

	c.Terminate(n)
	n.Dir, n.Addr = dir, addr
	n.SetArgs()
	c.Restart(n)
	r.await(t, "the cluster is healthy, with its old members", func() error {
		for _, by := range c.Nodes {
			st, err := c.Status(by)
			if now := memberState(st); err != nil || now != r.members {
				return errors.Join(err, fmt.Errorf("node %d has\n%s\nwant\n%s", by.Index+1, now, r.members))
			}
		}
		return nil
	})
	r.wantService(t, c.Nodes)
}

var errNotYet = errors.New("not yet")

func errorUnless(ok bool) error {
	if ok {
		return nil
	}
	return errNotYet
}

// await waits until unmet returns nil. It ends the test at once if a user has found a fault.
func (r *slipRig) await(t *testing.T, goal string, unmet func() error) {
	t.Helper()
	for deadline := time.Now().Add(cluster.HealthyTimeout); ; time.Sleep(5 * cluster.Poll) {
		err := unmet()
		switch faults := r.ledger.Problems(); {
		case len(faults) > 0:
			t.Fatal(strings.Join(faults, "\n"))
		case err == nil:
			return
		case time.Now().After(deadline):
			t.Fatalf("%s: not within %v: %v", goal, cluster.HealthyTimeout, err)
		}
	}
}

// wantService waits for some rounds of the users. Then nodes must have all entries, and the old shared state.
func (r *slipRig) wantService(t *testing.T, nodes []*cluster.Node) {
	t.Helper()
	goals := make([]int64, len(r.users))
	for i, u := range r.users {
		goals[i] = u.rounds.Load() + slipRounds
	}
	for i, u := range r.users {
		r.await(t, u.stream+" is served", func() error { return errorUnless(u.rounds.Load() >= goals[i]) })
	}
	r.await(t, "the settings, users and rules are the old ones", func() error { return r.keepsState(nodes) })
	for _, n := range nodes {
		r.await(t, fmt.Sprint("node ", n.Index+1, " reads the cold entries"), func() error { return r.readCold(n) })
	}
}

// slipClient logs in with the right password.
func slipClient(addr string) *redis.Client {
	return redis.NewClient(&redis.Options{Addr: addr, Password: slipPassword, MaxRetries: -1, ReadTimeout: lastingRefusal, DisableIdentity: true})
}

func slipDo(n *cluster.Node, words ...string) (reply string, err error) {
	cl := slipClient(n.Addr.Client)
	defer cl.Close()
	v, err := cl.Do(context.Background(), cluster.ToAny(words)...).Result()
	return fmt.Sprint(v), err
}

// must sends a command that may be repeated to an intact node.
func (r *slipRig) must(t *testing.T, words ...string) {
	t.Helper()
	r.await(t, strings.Join(words, " "), func() error { _, err := slipDo(r.intact[0], words...); return err })
}

// sharedState returns the rules, users and settings of the cluster, as a node tells them.
func sharedState(n *cluster.Node) (text string) {
	for _, line := range []string{"CONFIG GET stream-policies", "ACL LIST", "MILLRACE CLUSTER SHOW"} {
		reply, err := slipDo(n, strings.Fields(line)...)
		text += fmt.Sprintln(reply, err)
	}
	return nodeCount.ReplaceAllString(text, "")
}

// nodeCount is no setting: an empty node may join during a slip.
var nodeCount = regexp.MustCompile(`"nodes":\d+`)

func (r *slipRig) keepsState(nodes []*cluster.Node) error {
	for _, n := range nodes {
		if now := sharedState(n); now != r.shared {
			return fmt.Errorf("node %d has\n%swant\n%s", n.Index+1, now, r.shared)
		}
	}
	return nil
}

// memberState returns the nodes of a status with their addresses, and the problems that a slip may leave behind.
func memberState(st admin.Status) (text string) {
	for _, n := range st.Nodes {
		text += fmt.Sprintln(n.ID, n.State, n.ClientAddr, n.ClientTLSAddr, n.PeerAddr, n.HTTPAddr, n.Locality, n.Replicas)
	}
	for _, p := range st.Problems {
		if p.Code != admin.NodeRecovering.Code {
			text += fmt.Sprintln(p.Code, p.Text)
		}
	}
	return text
}

// addCold adds entries to the stream "cold", and waits until the older ones are in the bucket.
func (r *slipRig) addCold(t *testing.T) {
	t.Helper()
	cl := slipClient(r.intact[0].Addr.Client)
	defer cl.Close()
	r.cold += coldBatch
	r.await(t, "the entries are added", func() error {
		length, err := cl.XLen(t.Context(), "cold").Result()
		p := cl.Pipeline()
		for i := int(length) + 1; err == nil && i <= r.cold; i++ {
			p.Do(t.Context(), "XADD", "cold", tiertest.ID(i), "v", tiertest.Value(i))
		}
		_, errAdd := p.Exec(t.Context())
		return errors.Join(err, errAdd)
	})
	r.must(t, "XCFGSET", "cold", "LOCAL-MAXBYTES", "1mb")
	r.await(t, "the entries are uploaded", func() error {
		reply, err := slipDo(r.intact[0], "XINFO", "STREAM", "cold", "POLICY")
		_, rest, _ := strings.Cut(reply, "cold-entries:")
		var entries int
		_, errScan := fmt.Sscanf(rest, "%d", &entries)
		return errors.Join(err, errScan, errorUnless(entries > r.cold-coldBatch))
	})
}

// readCold reads an entry of each part of the stream "cold" through n.
func (r *slipRig) readCold(n *cluster.Node) error {
	cl := slipClient(n.Addr.Client)
	defer cl.Close()
	for i := 1; i <= r.cold; i += coldBatch / 8 {
		got, err := cl.XRangeN(context.Background(), "cold", tiertest.ID(i), "+", 1).Result()
		if err != nil || len(got) != 1 || got[0].Values["v"] != tiertest.Value(i) {
			return errors.Join(err, fmt.Errorf("entry %d is not read", i))
		}
	}
	return nil
}

// slipUser writes and reads a stream of its own through one node, and tells the ledger of each fault.
type slipUser struct {
	addr, stream string
	ledger       *cluster.Ledger
	rounds       atomic.Int64 // that were served
	acked        int64        // owned by run
}

func (u *slipUser) run(ctx context.Context) {
	for served := time.Now(); ctx.Err() == nil; cluster.Sleep(ctx, 50*time.Millisecond) {
		err := u.round()
		switch {
		case err == nil:
			served = time.Now()
			u.rounds.Add(1)
		case !cluster.NotDone(err) && !strings.HasPrefix(err.Error(), "INDOUBT "), time.Since(served) > lastingRefusal:
			u.ledger.Problem("%s, %v after its last round: %v", u.stream, time.Since(served).Round(time.Millisecond), err)
			return
		}
	}
}

// round logs in anew, adds an entry and reads it. Nothing deletes entries, so the length shows whether an earlier one is lost.
func (u *slipUser) round() error {
	ctx, cl := context.Background(), slipClient(u.addr)
	defer cl.Close()
	id, err := cl.XAdd(ctx, &redis.XAddArgs{Stream: u.stream, Values: []string{"n", fmt.Sprint(u.acked)}}).Result()
	if err != nil {
		return err
	}
	u.acked++
	got, errRead := cl.XRange(ctx, u.stream, id, id).Result()
	length, errLength := cl.XLen(ctx, u.stream).Result()
	if err := errors.Join(errRead, errLength); err != nil {
		return err
	}
	if len(got) != 1 || length < u.acked {
		return fmt.Errorf("%d entries were acknowledged, but the stream has %d, and %d with the ID %s", u.acked, length, len(got), id)
	}
	return nil
}
