package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"millrace/resp"
)

// The settings of Redis Sentinel. Both times are far below the defaults, which would make the comparison meaningless.
const (
	sentinelCount  = 3
	sentinelQuorum = 2
	sentinelGroup  = "bench" // the name under which the sentinels know the primary
	// sentinelDownAfter is about as long as Millrace waits for a silent leader. The default is 30 s.
	sentinelDownAfter = time.Second
	// After a split vote, the sentinels try again after twice sentinelFailoverTimeout. The default is 3 minutes.
	sentinelFailoverTimeout = 2 * time.Second
)

// startSentinels adds sentinels to a Redis with two replicas, with their files below dir. It
// returns once each of them knows the replicas and the other sentinels.
func (s *system) startSentinels(ctx context.Context, dir string) error {
	host, primaryPort, _ := net.SplitHostPort(s.addrs[0])
	for i := range sentinelCount {
		addr, err := freeAddr()
		if err != nil {
			return err
		}
		_, port, _ := net.SplitHostPort(addr)
		config := fmt.Sprintf(`bind %[1]s
port %[2]s
sentinel monitor %[3]s %[1]s %[4]s %[5]d
sentinel down-after-milliseconds %[3]s %[6]d
sentinel failover-timeout %[3]s %[7]d
`, host, port, sentinelGroup, primaryPort, sentinelQuorum, sentinelDownAfter.Milliseconds(), sentinelFailoverTimeout.Milliseconds())
		name := filepath.Join(dir, fmt.Sprint("sentinel", i))
		if err := os.WriteFile(name+".conf", []byte(config), 0o600); err != nil {
			return err
		}
		p, err := startProcess(name+".log", newestRedis(), name+".conf", "--sentinel")
		if err != nil {
			return err
		}
		s.stops, s.sentinels = append(s.stops, p.stop), append(s.sentinels, addr)
	}
	return within(ctx, failoverLimit, func() error {
		for _, addr := range s.sentinels {
			v, err := askSentinel(ctx, addr, "MASTER")
			if err != nil {
				return err
			}
			replicas, others := string(field(v, "num-slaves").Str), string(field(v, "num-other-sentinels").Str)
			if replicas != fmt.Sprint(len(s.pids)-1) || others != fmt.Sprint(sentinelCount-1) {
				return fmt.Errorf("a sentinel knows %s replicas and %s other sentinels", replicas, others)
			}
		}
		return nil
	})
}

// primary returns the address of the primary. It asks the sentinels in turn, because one learns of a failover before the others.
func (s *system) primary(ctx context.Context) (string, error) {
	s.next++
	v, err := askSentinel(ctx, s.sentinels[s.next%len(s.sentinels)], "GET-MASTER-ADDR-BY-NAME")
	if err != nil {
		return "", err
	}
	if len(v.Elems) != 2 {
		return "", fmt.Errorf("a sentinel names the primary %v", v)
	}
	return net.JoinHostPort(string(v.Elems[0].Str), string(v.Elems[1].Str)), nil
}

// askSentinel sends a subcommand of SENTINEL about the primary to the sentinel at addr.
func askSentinel(ctx context.Context, addr, subcommand string) (resp.Value, error) {
	sentinel := system{addrs: []string{addr}}
	return sentinel.ask(ctx, "SENTINEL", subcommand, sentinelGroup)
}
