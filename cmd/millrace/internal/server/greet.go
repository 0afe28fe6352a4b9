package server

import (
	"context"
	"fmt"
	"net"
	"os"
	"time"

	"millrace/internal/base/tick"
	"millrace/node"
)

// greet tells a person at a terminal how to go on, once the node serves clients.
func greet(ctx context.Context, n *node.Node, cfg node.Config) {
	for n.Ready() != nil {
		if !tick.Sleep(ctx, 100*time.Millisecond) {
			return
		}
	}
	addr, secure, login := n.Addresses().Client, "", ""
	if addr == "" {
		addr, secure = n.Addresses().ClientTLS, " --tls --cacert "+cfg.ClientTLS.Files.CA
	}
	if cfg.RequirePass != "" {
		login = " --password-file FILE"
	}
	if http := n.Addresses().HTTP; http != "" && cfg.Console != "off" && secure == "" {
		login += "    or http://" + http + "/ui/"
	}
	fmt.Fprintf(os.Stderr, "\n  connect   %s%s\n  look      %s status --addr %s%s%s\n  stop      Ctrl-C\n\n",
		redisCLI(addr, cfg.RequirePass != ""), secure, os.Args[0], addr, secure, login)
}

// redisCLI returns the command that connects redis-cli to a node.
func redisCLI(addr string, password bool) string {
	host, port, _ := net.SplitHostPort(addr) // the address of a listener
	cmd := "redis-cli"
	if host != "127.0.0.1" {
		cmd += " -h " + host
	}
	cmd += " -p " + port
	if password {
		cmd += " --askpass"
	}
	return cmd
}
