package dev

import "syscall"

// childAttr gives a node its own process group, so that Ctrl-C reaches only the process of
// millrace dev, which then stops the nodes in order. If that process is killed, the system
// stops the nodes.
func childAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
}
