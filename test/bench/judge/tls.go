package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"time"

	"millrace/internal/base/secure"
	"millrace/test/cluster"
)

// identity is a certificate for the servers of a run, with the configuration of clients that trust it.
type identity struct {
	files  secure.Files
	client *tls.Config
}

// newIdentity writes a certificate for loopback to an existing directory.
func newIdentity(dir string) (*identity, error) {
	file := func(name string) string { return filepath.Join(dir, name) }
	id := &identity{files: secure.Files{Cert: file("node.crt"), Key: file("node.key"), CA: file("ca.crt")}}
	const valid = 30 * 24 * time.Hour
	a, err := secure.NewAuthority("bench", valid)
	if err != nil {
		return nil, err
	}
	id.client = &tls.Config{RootCAs: x509.NewCertPool()}
	id.client.RootCAs.AppendCertsFromPEM(a.PEM())
	return id, a.Write(id.files, "bench", valid, "127.0.0.1")
}

// hosts returns the nodes of a cluster of Millrace that also serve clients with TLS.
func (id *identity) hosts(nodes int, privileged bool) (func(int) cluster.Host, error) {
	var ports []string
	for range nodes {
		addr, err := freeAddr()
		if err != nil {
			return nil, err
		}
		_, port, _ := net.SplitHostPort(addr)
		ports = append(ports, port)
	}
	start := startUnprivileged
	if privileged {
		start = (*exec.Cmd).Start
	}
	return func(i int) cluster.Host {
		return cluster.Host{Start: start, Args: []string{
			"--tls-port", ports[i], "--tls-cert-file", id.files.Cert, "--tls-key-file", id.files.Key, "--tls-auth-clients", "no",
		}}
	}, nil
}

// secureRedis turns on TLS in a running Redis, at a port of its own.
func (s *system) secureRedis(ctx context.Context, dir string) error {
	id, err := newIdentity(dir)
	if err != nil {
		return err
	}
	addr, err := freeAddr()
	if err != nil {
		return err
	}
	c, err := s.dial(ctx, s.addrs[0])
	if err != nil {
		return err
	}
	defer c.Close()
	_, port, _ := net.SplitHostPort(addr)
	for _, set := range [][]string{
		{"tls-auth-clients", "no", "tls-cert-file", id.files.Cert, "tls-key-file", id.files.Key, "tls-ca-cert-file", id.files.CA}, {"tls-port", port},
	} {
		if err := c.Command(append([]string{"CONFIG", "SET"}, set...)...); err != nil {
			return fmt.Errorf("turn on TLS: %w", err)
		}
	}
	s.secured = &system{key: s.key, name: s.name, addrs: []string{addr}, pids: s.pids, tls: id.client}
	return nil
}

// overTLS returns a turn whose clients use TLS.
func overTLS(turn func(context.Context, *bench, *system) (sample, error)) func(context.Context, *bench, *system) (sample, error) {
	return func(ctx context.Context, b *bench, s *system) (sample, error) {
		if s.secured == nil {
			return sample{}, s.noTLS
		}
		s.secured.routed = s.routed
		if err := s.secured.refresh(ctx); err != nil {
			return sample{}, err
		}
		return turn(ctx, b, s.secured)
	}
}
