//go:build !linux

package main

import "os/exec"

// startUnprivileged starts cmd. Only Linux has capabilities to drop.
func startUnprivileged(cmd *exec.Cmd) error { return cmd.Start() }
