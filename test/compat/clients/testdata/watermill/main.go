// Watermill's publisher and subscribers on one stream: watermill KEY ADDR
//
// Two subscribers share a group, and a third reads everything without one. The program says "kill" when another node than
// ADDR is to be killed, and goes on when it reads a line.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/ThreeDotsLabs/watermill-redisstream/pkg/redisstream"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/redis/go-redis/v9"
)

const (
	patience = time.Minute
	messages = 100 // of one round
	idle     = 300 * time.Millisecond
)

func main() {
	topic, addr := os.Args[1], os.Args[2]
	time.AfterFunc(patience, func() { log.Fatal("messages are missing or still pending") })
	client := redis.NewClient(&redis.Options{Addr: addr})
	publisher, err := redisstream.NewPublisher(redisstream.PublisherConfig{Client: client}, nil)
	check(err)

	// The first worker never acknowledges, so the second has to claim what it has taken.
	quitter, everything := subscribe(addr, topic, "workers", time.Hour), subscribe(addr, topic, "", idle)
	sent := publish(publisher, topic, "before")
	<-quitter
	worker := subscribe(addr, topic, "workers", idle)
	receive(worker, sent)
	receive(everything, sent)

	fmt.Println("kill")
	bufio.NewScanner(os.Stdin).Scan()
	sent = publish(publisher, topic, "after")
	receive(worker, sent)
	receive(everything, sent)
	for {
		pending, err := client.XPending(context.Background(), topic, "workers").Result()
		if err == nil && pending.Count == 0 {
			break
		}
		select {
		case again := <-worker:
			again.Ack()
		case <-time.After(idle):
		}
	}
	fmt.Println("done")
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// subscribe starts a subscriber that claims messages after maxIdle. Without a group it reads from the start.
func subscribe(addr, topic, group string, maxIdle time.Duration) <-chan *message.Message {
	s, err := redisstream.NewSubscriber(redisstream.SubscriberConfig{
		Client: redis.NewClient(&redis.Options{Addr: addr}), ConsumerGroup: group,
		FanOutOldestId: "0", MaxIdleTime: maxIdle, ClaimInterval: idle,
	}, nil)
	check(err)
	got, err := s.Subscribe(context.Background(), topic)
	check(err)
	return got
}

// publish sends one round of messages, each until it succeeds, and returns their UUIDs.
func publish(p message.Publisher, topic, round string) (sent []string) {
	for i := range messages {
		uuid := fmt.Sprint(round, "-", i)
		for {
			err := p.Publish(topic, message.NewMessage(uuid, []byte("body of "+uuid)))
			if err == nil {
				break
			}
			log.Print(err)
			time.Sleep(idle)
		}
		sent = append(sent, uuid)
	}
	return sent
}

// receive acknowledges messages until it has seen all that were sent.
func receive(from <-chan *message.Message, sent []string) {
	missing := make(map[string]bool)
	for _, uuid := range sent {
		missing[uuid] = true
	}
	for len(missing) > 0 {
		m := <-from
		if string(m.Payload) != "body of "+m.UUID {
			log.Fatalf("%s has the payload %q", m.UUID, m.Payload)
		}
		delete(missing, m.UUID)
		m.Ack()
	}
}
