package main

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"millrace/cmd/millrace/internal/cli"
	"millrace/internal/base/secure"
	"millrace/node"
)

// issueFiles writes a new authority, and a certificate for 127.0.0.1 that it has signed.
func issueFiles(t *testing.T, name string) secure.Files {
	t.Helper()
	authority, err := secure.NewAuthority(name, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := authority.Issue(name, time.Hour, "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	key, err := x509.MarshalPKCS8PrivateKey(cert.PrivateKey)
	dir := t.TempDir()
	f := secure.Files{CA: filepath.Join(dir, "ca"), Cert: filepath.Join(dir, "cert"), Key: filepath.Join(dir, "key")}
	if err := cmp.Or(err, os.WriteFile(f.CA, authority.PEM(), 0o600),
		os.WriteFile(f.Cert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Certificate[0]}), 0o600),
		os.WriteFile(f.Key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600)); err != nil {
		t.Fatal(err)
	}
	return f
}

func TestConnectionErrorsNameTheCause(t *testing.T) {
	own, foreign := issueFiles(t, "own"), issueFiles(t, "foreign")
	c := node.DefaultConfig()
	c.DataDir, c.Shards, c.BallastBytes = t.TempDir(), 1, 0
	c.ClientAddr, c.ClientTLSAddr, c.PeerAddr, c.GossipAddr, c.HTTPAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	c.ClientTLS = node.TLS{Files: own, Auth: secure.AuthYes}
	n, err := node.Open(c)
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() { n.Run(t.Context()) })
	t.Cleanup(running.Wait)
	fill := strings.NewReplacer("PLAIN", n.Addresses().Client, "SECURE", n.Addresses().ClientTLS, "HTTP", n.Addresses().HTTP, "REPO", t.TempDir(),
		"TRUST", "--tls --cacert "+own.CA, "OWN", "--cert "+own.Cert+" --key "+own.Key, "FOREIGN", "--cert "+foreign.Cert+" --key "+foreign.Key)
	for _, c := range []struct {
		line string
		code int
		want string
	}{
		{"status --wait --addr SECURE TRUST OWN", cli.ExitOK, ""},
		{"stream list --addr SECURE TRUST", cli.ExitError, "demands a client certificate: name one with --cert"},
		{"stream add s a=b --addr SECURE TRUST", cli.ExitError, "demands a client certificate"},
		{"status --addr SECURE TRUST", cli.ExitUnhealthy, "demands a client certificate"},
		{"bench --count 1 --clients 1 --addr SECURE TRUST", cli.ExitError, "certificate"},
		{"stream list --addr SECURE TRUST FOREIGN", cli.ExitError, "refuses the client certificate"},
		{"stream list --addr SECURE --tls", cli.ExitError, "--cacert"},
		{"stream list --addr SECURE", cli.ExitError, "is for clients with TLS: add --tls"},
		{"backup init REPO", cli.ExitOK, ""},
		{"backup create REPO --addr SECURE", cli.ExitError, "is for clients with TLS: add --tls"},
		{"stream list --addr PLAIN TRUST", cli.ExitError, "does not speak TLS"},
		{"stream list --addr HTTP", cli.ExitError, "not in the Redis protocol"},
		{"stream list --addr PLAIN --user ann", cli.ExitDenied, "The user is ann, and no password was given"},
		{"mirror create m --yes --addr PLAIN --from redis://PLAIN/1", cli.ExitError, "only database 0"},
		{"mirror create m --yes --addr PLAIN --from SECURE", cli.ExitError, "rediss://"},
	} {
		code, _, stderr := execute(t, strings.Fields(fill.Replace(c.line))...)
		if code != c.code || !strings.Contains(stderr, c.want) || strings.Contains(stderr, "has stopped") {
			t.Errorf("%s: code %d, %s", c.line, code, stderr)
		}
	}
	t.Setenv("REDISCLI_AUTH", "hunter2")
	_, _, stderr := execute(t, "stream", "list", "--user", "ann", "--addr", n.Addresses().Client)
	if !strings.Contains(stderr, "the password is from REDISCLI_AUTH") || strings.Contains(stderr, "hunter2") {
		t.Errorf("a wrong password: %s", stderr)
	}
}
