package shop

import (
	"strconv"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/millracetest"
)

func TestOrderIsPlacedOnce(t *testing.T) {
	client := redis.NewClient(&redis.Options{Addr: millracetest.Start(t)})
	defer client.Close()

	for range 2 {
		if err := PlaceOrder(t.Context(), client, "17", "tea"); err != nil {
			t.Fatal(err)
		}
	}
	if n, err := client.XLen(t.Context(), "orders").Result(); n != 1 {
		t.Fatalf("%d orders, %v", n, err)
	}
}

func TestOrdersSurviveAFailover(t *testing.T) {
	cluster := millracetest.StartCluster(t)
	client := redis.NewClusterClient(&redis.ClusterOptions{
		Addrs:                      cluster.Addrs(),
		ClusterStateReloadInterval: time.Second, // by default it would try a dead node for a minute
	})
	defer client.Close()

	for number := range 20 {
		if number == 10 {
			cluster.KillLeader("orders")
		}
		if err := PlaceOrder(t.Context(), client, strconv.Itoa(number), "tea"); err != nil {
			t.Fatal(err)
		}
	}
	if orders, err := client.XRange(t.Context(), "orders", "-", "+").Result(); len(orders) != 20 {
		t.Fatalf("%d orders, %v", len(orders), err)
	}
}
