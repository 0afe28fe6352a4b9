package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// natsModule is a module of its own, so that the server's dependencies stay out of ours.
const natsModule = "test/bench/nats"

// natsNodes is the number of servers, and of copies of a stream.
const natsNodes = 3

// jetStream knows the streams of a NATS cluster.
type jetStream struct {
	servers map[string]string // client address by the name of the server
	any     string            // one of these addresses
	homes   map[string]string // the address of the leader by stream
}

// startNATS builds nats-server, unless it is there, and starts three of them. Each syncs each write.
func startNATS(ctx context.Context, dir string) (*system, error) {
	bin, err := filepath.Abs(dir + "-server")
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(bin); err != nil {
		build := exec.CommandContext(ctx, "go", "build", "-C", natsModule, "-o", bin, "github.com/nats-io/nats-server/v2")
		if out, err := build.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("build nats-server, in the root of the repository: %w\n%s", err, out)
		}
	}
	version, err := exec.Command(bin, "--version").Output()
	if err != nil {
		return nil, err
	}
	s := &system{key: nats, name: fmt.Sprintf("NATS JetStream %s, three copies", strings.TrimPrefix(strings.TrimSpace(string(version)), "nats-server: v")),
		bin: bin, js: &jetStream{servers: map[string]string{}, homes: map[string]string{}}}
	var routes []string
	for range natsNodes {
		addr, err := freeAddr()
		if err != nil {
			return s, err
		}
		routes = append(routes, addr)
	}
	for i, route := range routes {
		addr, err := freeAddr()
		if err != nil {
			return s, err
		}
		name := fmt.Sprint("n", i)
		config := fmt.Sprintf(`server_name: %s
listen: "%s"
jetstream { store_dir: "%s", sync_interval: always, max_memory_store: 1GB, max_file_store: 100GB }
cluster { name: bench, listen: "%s", routes: ["nats://%s"] }
`, name, addr, dir+name, route, strings.Join(routes, `", "nats://`))
		if err := os.WriteFile(dir+name+".conf", []byte(config), 0o600); err != nil {
			return s, err
		}
		p, err := startProcess(dir+name+".log", bin, "--config", dir+name+".conf")
		if err != nil {
			return s, err
		}
		s.stops, s.pids, s.addrs = append(s.stops, p.stop), append(s.pids, p.cmd.Process.Pid), append(s.addrs, addr)
		s.js.servers[name], s.js.any = addr, addr
	}
	return s, within(ctx, time.Minute, func() error { // until a leader is elected
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second) // an early request gets no reply
		defer cancel()
		if _, err := s.js.home(ctx, "bench-ready"); err != nil {
			return err
		}
		return s.js.clear(ctx)
	})
}

// ask sends a request of JetStream's API on a new connection, and decodes the reply.
func (js *jetStream) ask(ctx context.Context, subject string, request, reply any) error {
	c, err := dialNATS(ctx, js.any)
	if err != nil {
		return err
	}
	defer c.close()
	body := []byte("{}")
	if request != nil {
		if body, err = json.Marshal(request); err != nil {
			return err
		}
	}
	if err := c.send(publish(nil, "$JS.API."+subject, c.inbox, body)); err != nil {
		return err
	}
	m, err := c.next()
	if err != nil {
		return err
	}
	var failure struct {
		Error struct {
			Description string `json:"description"`
		} `json:"error"`
	}
	if err := json.Unmarshal(m.body, &failure); err != nil {
		return fmt.Errorf("%s answered %q: %w", subject, m.body, err)
	}
	if failure.Error.Description != "" {
		return errors.New(failure.Error.Description)
	}
	return json.Unmarshal(m.body, reply)
}

// streamInfo is the part of JetStream's description of a stream that names its leader and its length.
type streamInfo struct {
	Cluster struct {
		Leader string `json:"leader"`
	} `json:"cluster"`
	State struct {
		Messages int64 `json:"messages"`
	} `json:"state"`
}

// leader asks for the address of the present leader of a stream. It is empty if there is none.
func (js *jetStream) leader(ctx context.Context, stream string) (string, error) {
	var info streamInfo
	err := js.ask(ctx, "STREAM.INFO."+stream, nil, &info)
	return js.servers[info.Cluster.Leader], err
}

// home returns the address of the leader of a stream, which it creates first if need be.
// The stream has its name as its only subject.
func (js *jetStream) home(ctx context.Context, stream string) (string, error) {
	if addr, ok := js.homes[stream]; ok {
		return addr, nil
	}
	return js.create(ctx, stream, stream, uncapped)
}

// uncapped is JetStream's max_msgs for a stream without a cap.
const uncapped = -1

// create makes a stream for a subject, which may have wildcards. The stream keeps its newest maxMessages.
// It returns the address of the leader.
func (js *jetStream) create(ctx context.Context, stream, subject string, maxMessages int) (string, error) {
	var info streamInfo
	err := js.ask(ctx, "STREAM.CREATE."+stream, map[string]any{
		"name": stream, "subjects": []string{subject}, "storage": "file", "num_replicas": natsNodes, "retention": "limits", "max_msgs": maxMessages,
	}, &info)
	if err != nil {
		return "", err
	}
	addr, ok := js.servers[info.Cluster.Leader]
	if !ok {
		return "", fmt.Errorf("stream %s has the leader %q", stream, info.Cluster.Leader)
	}
	js.homes[stream] = addr
	return addr, nil
}

// clear deletes all streams.
func (js *jetStream) clear(ctx context.Context) error {
	for stream := range js.homes {
		if err := js.ask(ctx, "STREAM.DELETE."+stream, nil, &struct{}{}); err != nil {
			return err
		}
		delete(js.homes, stream)
	}
	return nil
}

// regroup creates the consumer g of a stream anew, so that it has read nothing.
func (js *jetStream) regroup(ctx context.Context, stream string) error {
	_ = js.ask(ctx, "CONSUMER.DELETE."+stream+".g", nil, &struct{}{}) // there may be none
	return js.ask(ctx, "CONSUMER.DURABLE.CREATE."+stream+".g", map[string]any{
		"stream_name": stream,
		"config": map[string]any{
			"durable_name": "g", "deliver_policy": "all", "ack_policy": "explicit", "ack_wait": time.Minute,
			"max_ack_pending": 10_000, "num_replicas": natsNodes,
		},
	}, &struct{}{})
}
