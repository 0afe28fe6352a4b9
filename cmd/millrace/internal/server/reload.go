package server

import (
	"os"
	"os/signal"
	"syscall"

	"millrace/node"
)

// reloadOnHangUp makes SIGHUP read certificates and secrets again, as other servers do, instead of
// ending this one. It does nothing without such files, nor if the process has a terminal, because then
// SIGHUP says that the terminal is gone. The caller calls end when the node has stopped.
func reloadOnHangUp(n *node.Node, c node.Config) (end func()) {
	terminal, err := os.Open("/dev/tty")
	if err == nil {
		terminal.Close()
	}
	if err == nil || signal.Ignored(syscall.SIGHUP) || c.ReadSecrets == nil && !c.ClientTLS.On() && !c.PeerTLS.On() && !c.HTTPTLS.On() {
		return func() {}
	}
	signal.Ignore(syscall.SIGHUP) // main no longer gets it
	hangUp, done := make(chan os.Signal, 1), make(chan struct{})
	signal.Notify(hangUp, syscall.SIGHUP)
	go func() { // ends with end
		for {
			select {
			case <-hangUp:
				n.ReloadFiles()
			case <-done:
				return
			}
		}
	}()
	return func() { signal.Stop(hangUp); close(done) }
}
