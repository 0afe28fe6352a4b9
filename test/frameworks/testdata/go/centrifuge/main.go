// The application for Centrifuge, which is no queue. The producer is a node that publishes each job to a channel with
// a history. The worker is another node with a WebSocket client, which subscribes with presence and recovery.
package main

import (
	"context"
	"log"
	"net/http/httptest"
	"os"
	"strings"
	"time"

	"github.com/centrifugal/centrifuge"
	client "github.com/centrifugal/centrifuge-go"

	"millrace/test/frameworks/apps/job"
)

const channel = "jobs"

func main() {
	node := newNode()
	if !job.IsWorker() {
		job.Produce(func(number, _ string, _ time.Duration) error {
			_, err := node.Publish(channel, []byte(number), centrifuge.WithHistory(10_000, time.Hour))
			return err
		})
		return
	}
	server := httptest.NewServer(centrifuge.NewWebsocketHandler(node, centrifuge.WebsocketConfig{}))
	c := client.NewJsonClient("ws"+strings.TrimPrefix(server.URL, "http"), client.Config{})
	sub, err := c.NewSubscription(channel)
	job.Check(err)
	sub.OnPublication(func(e client.PublicationEvent) { job.Check(job.Run(string(e.Data), "plain", "")) })
	job.Check(sub.Subscribe())
	job.Check(c.Connect())
	select {}
}

func newNode() *centrifuge.Node {
	node, err := centrifuge.New(centrifuge.Config{
		LogLevel:   centrifuge.LogLevelInfo,
		LogHandler: func(e centrifuge.LogEntry) { log.Println(e.Message, e.Fields) },
	})
	job.Check(err)
	shard, err := centrifuge.NewRedisShard(node, centrifuge.RedisShardConfig{Address: os.Getenv("REDIS_URL")})
	job.Check(err)
	shards := []*centrifuge.RedisShard{shard}
	broker, err := centrifuge.NewRedisBroker(node, centrifuge.RedisBrokerConfig{Shards: shards})
	job.Check(err)
	node.SetBroker(broker)
	presence, err := centrifuge.NewRedisPresenceManager(node, centrifuge.RedisPresenceManagerConfig{Shards: shards})
	job.Check(err)
	node.SetPresenceManager(presence)
	node.OnConnecting(func(context.Context, centrifuge.ConnectEvent) (centrifuge.ConnectReply, error) {
		return centrifuge.ConnectReply{Credentials: &centrifuge.Credentials{UserID: "worker"}}, nil
	})
	node.OnConnect(func(c *centrifuge.Client) {
		c.OnSubscribe(func(_ centrifuge.SubscribeEvent, reply centrifuge.SubscribeCallback) {
			reply(centrifuge.SubscribeReply{Options: centrifuge.SubscribeOptions{EnableRecovery: true, EmitPresence: true}}, nil)
		})
	})
	job.Check(node.Run())
	return node
}
