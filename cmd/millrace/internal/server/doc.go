// Package server has the verbs that run nodes: server runs one in this process, and dev runs a local cluster in child processes.
//
// It owns what belongs to the process and not to the node: the logs, SIGHUP, the messages to systemd, and the tuning of the runtime.
package server
