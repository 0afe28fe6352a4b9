package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"millrace/admin"
)

// ErrUnhealthy is wrapped by the error of Status if the cluster answers but is not healthy.
var ErrUnhealthy = errors.New("the cluster is not healthy")

// Status asks one node for the status of the cluster.
func (c *Cluster) Status(n *Node) (admin.Status, error) {
	var st admin.Status
	r, err := c.Get(n, "/status", 5*time.Second)
	if err != nil {
		return st, err
	}
	defer r.Body.Close()
	if err := json.NewDecoder(r.Body).Decode(&st); err != nil {
		return st, err
	}
	if c.opt.Ahead && !st.Healthy {
		all := len(st.Problems)
		st.Problems = slices.DeleteFunc(st.Problems, func(p admin.Problem) bool { return p.Code == admin.TimeStandsStill.Code })
		st.Healthy = len(st.Problems) < all && admin.Problems(st.Problems).Healthy()
	}
	if !st.Healthy {
		return st, fmt.Errorf("%w: %s", ErrUnhealthy, st.Why())
	}
	return st, nil
}

// Get asks a node for an HTTP page. The caller closes the body.
func (c *Cluster) Get(n *Node, page string, within time.Duration) (*http.Response, error) {
	req, err := http.NewRequest(http.MethodGet, "http://"+n.Addr.HTTP+page, nil)
	if err != nil {
		return nil, err
	}
	if c.opt.HTTPToken != "" {
		req.Header.Set("Authorization", "Bearer "+c.opt.HTTPToken)
	}
	r, err := (&http.Client{Timeout: within}).Do(req)
	if err == nil && r.StatusCode != http.StatusOK {
		r.Body.Close()
		return nil, fmt.Errorf("%s: %s", page, r.Status)
	}
	return r, err
}

// WaitHealthy waits until every running node reports a healthy cluster.
func (c *Cluster) WaitHealthy() {
	c.tb.Helper()
	if err := c.AwaitHealthy(HealthyTimeout); err != nil {
		c.tb.Fatal(err)
	}
}

// AwaitHealthy waits until every running node reports a healthy cluster, at most for
// within.
func (c *Cluster) AwaitHealthy(within time.Duration) error {
	deadline := time.Now().Add(within)
	for _, n := range c.Nodes {
		for n.Running() {
			_, err := c.Status(n)
			if err == nil {
				break
			}
			if time.Now().After(deadline) {
				return fmt.Errorf("node %d: not healthy after %v: %w\n%s", n.Index+1, within, err, c.LogTail(n, 30))
			}
			time.Sleep(5 * Poll)
		}
	}
	return nil
}

// HealthyStatus returns the first status of node n that shows a healthy cluster. One status is not enough, also after
// WaitHealthy: a shard has no leader while its leadership moves, which it does some seconds after a restart or a join.
func (c *Cluster) HealthyStatus(n *Node) admin.Status {
	c.tb.Helper()
	for deadline := time.Now().Add(HealthyTimeout); ; time.Sleep(5 * Poll) {
		st, err := c.Status(n)
		if err == nil {
			return st
		}
		if time.Now().After(deadline) {
			c.tb.Fatalf("node %d: not healthy after %v: %v", n.Index+1, HealthyTimeout, err)
		}
	}
}

// SettledStatus returns the first status of node n in which the cluster is healthy, or lacks only nodes.
func (c *Cluster) SettledStatus(n *Node) admin.Status {
	c.tb.Helper()
	for deadline := time.Now().Add(HealthyTimeout); ; time.Sleep(5 * Poll) {
		st, err := c.Status(n)
		if err == nil || LacksOnlyNodes(st) {
			return st
		}
		if time.Now().After(deadline) {
			c.tb.Fatalf("node %d: not settled after %v: %v", n.Index+1, HealthyTimeout, err)
		}
	}
}

// LacksOnlyNodes reports whether few-replicas is the one reason why a cluster is not healthy.
func LacksOnlyNodes(st admin.Status) bool {
	others := slices.DeleteFunc(slices.Clone(st.Problems), func(p admin.Problem) bool { return p.Code == admin.FewReplicas.Code })
	return !admin.Problems(st.Problems).Healthy() && admin.Problems(others).Healthy()
}

// Leader waits until shard has a leader in the view of node n, and returns it.
func (c *Cluster) Leader(n *Node, shard uint32) *Node {
	c.tb.Helper()
	for deadline := time.Now().Add(HealthyTimeout); ; time.Sleep(5 * Poll) {
		st, err := c.Status(n)
		for _, s := range st.Shards {
			for _, m := range c.Nodes {
				if s.ID == shard && m.Addr.NodeID == s.Leader {
					return m
				}
			}
		}
		if time.Now().After(deadline) {
			c.tb.Fatalf("node %d: shard %d has no leader after %v: %v", n.Index+1, shard, HealthyTimeout, err)
		}
	}
}

// Addrs returns the client addresses of all nodes.
func (c *Cluster) Addrs() []string {
	var out []string
	for _, n := range c.Nodes {
		out = append(out, n.Addr.Client)
	}
	return out
}

// Leads returns the number of shards that node n leads in the view of node by.
func Leads(t *testing.T, c *Cluster, by, n *Node) int {
	t.Helper()
	st, _ := c.Status(by)
	count := 0
	for _, s := range st.Shards {
		if s.Leader == n.Addr.NodeID {
			count++
		}
	}
	return count
}

// HasProblem reports whether the status of n has a problem with a code.
func HasProblem(c *Cluster, n *Node, code string) bool {
	st, _ := c.Status(n)
	return slices.ContainsFunc(st.Problems, func(p admin.Problem) bool { return p.Code == code })
}

// HasMetric reports whether the metrics of n match a regular expression.
func HasMetric(c *Cluster, n *Node, pattern string) bool {
	r, err := c.Get(n, "/metrics", 10*time.Second)
	if err != nil {
		return false
	}
	defer r.Body.Close()
	page, err := io.ReadAll(r.Body)
	return err == nil && regexp.MustCompile(pattern).Match(page)
}

// AnswersOK reports whether an HTTP page of n has the status 200.
func AnswersOK(c *Cluster, n *Node, page string) bool {
	r, err := c.Get(n, page, 5*time.Second)
	if err == nil {
		r.Body.Close()
	}
	return err == nil
}

// CaughtUp reports whether the replicas of n have caught up with their leaders.
func CaughtUp(c *Cluster, n *Node) bool { return AnswersOK(c, n, "/readyz?caught-up") }

// Others returns the nodes of c except n.
func Others(c *Cluster, n *Node) []*Node {
	var out []*Node
	for _, o := range c.Nodes {
		if o != n {
			out = append(out, o)
		}
	}
	return out
}

// AddrList returns the client addresses of all nodes, separated by commas.
func AddrList(c *Cluster) string { return strings.Join(c.Addrs(), ",") }

// AddrFlag returns the flag --addr with the address of the first node.
func AddrFlag(c *Cluster) string { return "--addr=" + c.Nodes[0].Addr.Client }

// Logged returns the lines of all nodes' logs that have a text.
func Logged(c *Cluster, text string) (lines []string) {
	for _, n := range c.Nodes {
		for line := range strings.Lines(c.LogTail(n, 100_000)) {
			if strings.Contains(line, text) {
				lines = append(lines, strings.TrimSpace(line))
			}
		}
	}
	return lines
}
