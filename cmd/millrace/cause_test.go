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

	"millrace/internal/base/secure"
	"millrace/node"
	"millrace/resp"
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
		{"status --wait --addr SECURE TRUST OWN", exitOK, ""},
		{"stream list --addr SECURE TRUST", exitError, "demands a client certificate: name one with --cert"},
		{"stream add s a=b --addr SECURE TRUST", exitError, "demands a client certificate"},
		{"status --addr SECURE TRUST", exitUnhealthy, "demands a client certificate"},
		{"bench --count 1 --clients 1 --addr SECURE TRUST", exitError, "certificate"},
		{"stream list --addr SECURE TRUST FOREIGN", exitError, "refuses the client certificate"},
		{"stream list --addr SECURE --tls", exitError, "--cacert"},
		{"stream list --addr SECURE", exitError, "is for clients with TLS: add --tls"},
		{"backup init REPO", exitOK, ""},
		{"backup create REPO --addr SECURE", exitError, "is for clients with TLS: add --tls"},
		{"stream list --addr PLAIN TRUST", exitError, "does not speak TLS"},
		{"stream list --addr HTTP", exitError, "not in the Redis protocol"},
		{"stream list --addr PLAIN --user ann", exitDenied, "The user is ann, and no password was given"},
		{"mirror create m --yes --addr PLAIN --from redis://PLAIN/1", exitError, "only database 0"},
		{"mirror create m --yes --addr PLAIN --from SECURE", exitError, "rediss://"},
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

func TestMirrorWithoutProblem(t *testing.T) {
	addr := clientPort(t, "", func(string) resp.Value {
		return resp.BulkString(`[{"name":"m","from":"db1:6379","state":"following"}]`)
	})
	if _, out, _ := execute(t, "mirror", "list", "--addr", addr); !strings.HasSuffix(out, "db1:6379  -\n") {
		t.Errorf("the list is\n%s", out)
	}
}
