//go:build !linux

package dev

import "syscall"

// childAttr gives a node its own process group, so that Ctrl-C reaches only the process of
// millrace dev, which then stops the nodes in order.
func childAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
