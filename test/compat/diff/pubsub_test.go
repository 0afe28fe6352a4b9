package diff

import (
	"fmt"
	"io"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"millrace/resp"
	"millrace/test/cluster"
)

// channelServer is the connections of TestPubSub to one server.
type channelServer struct {
	clients   []*client
	publisher *client
}

// fence is a channel to which all clients stay subscribed. A message to it ends each step: it comes behind the step's
// own messages, because the node has one shard.
const fence = "fence"

// step sends a line through client i, or through the publisher if i is negative. It returns what each connection got.
func (s *channelServer) step(i int, line string) (got []string) {
	words := strings.Fields(line)
	for k, w := range words {
		words[k] = strings.Trim(w, `"`)
	}
	if i < 0 {
		v := s.publisher.do(words...)
		if strings.Contains(line, "CHANNELS") && !v.IsErr() {
			v.Kind = resp.KindSet
		}
		got = append(got, ordered(v).String())
	} else {
		s.clients[i].send(words, []string{"SSUBSCRIBE", fence})
		got = s.clients[i].until("ssubscribe")
		if len(words) == 1 { // the names come in no order, and so do their counts
			got = []string{fmt.Sprint(len(got)), got[len(got)-1]}
		}
	}
	s.publisher.do("SPUBLISH", fence, "")
	for k, c := range s.clients {
		heard := c.until("smessage")
		slices.Sort(heard) // patterns match in no order
		got = append(got, fmt.Sprint(k, heard))
	}
	return got
}

// until returns the replies and pushes up to one of a kind about the fence.
func (c *client) until(kind string) (got []string) {
	for {
		v := c.recv(1)[0]
		got = append(got, fmt.Sprint(v.Kind, v))
		if len(v.Elems) == 3 && string(v.Elems[0].Str) == kind && string(v.Elems[1].Str) == fence {
			return got
		}
	}
}

// TestPubSub sends the same random commands to a node and to redis-server, through subscribers of both protocols.
func TestPubSub(t *testing.T) {
	path, err := exec.LookPath("redis-server")
	if err != nil {
		t.Skip("there is no redis-server to compare with")
	}
	var servers [2]channelServer
	for i, addr := range []string{cluster.Start(t, cluster.Options{Nodes: 1, Shards: 1}).Addrs()[0], startRedis(t, path)} {
		servers[i].publisher = dial(t, addr)
		for _, proto := range []string{"2", "2", "3", "3"} {
			c := dial(t, addr)
			c.do("HELLO", proto)
			c.do("SSUBSCRIBE", fence)
			servers[i].clients = append(servers[i].clients, c)
		}
	}
	rng := rand.New(rand.NewPCG(1, 2))
	one := func(of string) string { all := strings.Split(of, "|"); return all[rng.IntN(len(all))] }
	names := func(of string) (words string) {
		for range rng.IntN(4) {
			words += " " + one(of)
		}
		return words
	}
	const channels, patterns = `a|b|ab|A|a*|""`, `*|a*|?|[ab]|a\*|a|""`
	for range 600 {
		i, line := rng.IntN(4), ""
		switch rng.IntN(10) {
		case 0, 1:
			line = one("SUBSCRIBE|SUBSCRIBE|UNSUBSCRIBE|SSUBSCRIBE") + names(channels)
		case 2, 3:
			line = one("PSUBSCRIBE|PUNSUBSCRIBE") + names(patterns)
		case 4:
			line = one(`SUNSUBSCRIBE a|SUNSUBSCRIBE b ab|PING ""|PING x|PING x y|GET k|CLIENT GETNAME|PUBSUB NUMSUB a|ECHO x`)
		case 5:
			i, line = -1, "PUBSUB "+one("CHANNELS|SHARDCHANNELS|NUMPAT")+names(patterns)
		case 6:
			i, line = -1, "PUBSUB "+one("NUMSUB|SHARDNUMSUB")+names(channels)
		default:
			i, line = -1, one("PUBLISH|PUBLISH|SPUBLISH")+" "+one(channels)+one(` m| m| ""|| m m`)
		}
		if ours, theirs := servers[0].step(i, line), servers[1].step(i, line); !slices.Equal(ours, theirs) {
			t.Fatalf("client %d: %s\n  Millrace  %q\n  Redis     %q", i, line, ours, theirs)
		}
	}
}

// BenchmarkFanOut publishes messages of 100 bytes to 100 subscribers, until all have arrived. Millrace has three nodes, and each
// has a third of the clients.
func BenchmarkFanOut(b *testing.B) {
	path, err := exec.LookPath("redis-server")
	if err != nil {
		b.Skip("there is no redis-server to compare with")
	}
	ours, theirs := cluster.Start(b, cluster.Options{Shards: 3}).Addrs(), []string{startRedis(b, path)}
	for _, load := range []struct{ publishers, depth int }{{1, 1}, {50, 1}, {4, 100}} {
		name := fmt.Sprintf("publishers=%d/depth=%d/", load.publishers, load.depth)
		b.Run(name+"millrace", func(b *testing.B) { fanOut(b, ours, load.publishers, load.depth) })
		b.Run(name+"redis", func(b *testing.B) { fanOut(b, theirs, load.publishers, load.depth) })
	}
}

func fanOut(b *testing.B, addrs []string, publishers, depth int) {
	text := strings.Repeat("x", 100)
	rounds := (b.N-1)/(publishers*depth) + 1
	messages := rounds * publishers * depth
	size := len(resp.AppendCommand(nil, []byte("message"), []byte("news"), []byte(text)))
	batch := slices.Repeat([][]string{{"PUBLISH", "news", text}}, depth)
	var wg sync.WaitGroup
	for i := range 100 {
		c := dial(b, addrs[i%len(addrs)])
		c.do("SUBSCRIBE", "news")
		c.nc.SetDeadline(time.Now().Add(time.Minute))
		wg.Go(func() {
			if _, err := io.CopyN(io.Discard, c.nc, int64(messages*size)); err != nil {
				b.Errorf("subscriber %d: %v", i, err)
			}
		})
	}
	b.ResetTimer()
	for i := range publishers {
		c := dial(b, addrs[i%len(addrs)])
		wg.Go(func() {
			for range rounds {
				c.send(batch...)
				c.recv(depth)
			}
		})
	}
	wg.Wait()
	b.ReportMetric(float64(messages)/b.Elapsed().Seconds(), "messages/s")
}
