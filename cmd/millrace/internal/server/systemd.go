package server

import (
	"context"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
)

// notifyInterval is the time between two looks at the state of a node that systemd has started.
const notifyInterval = time.Second

// notifier tells systemd how a node is, as sd_notify(3) describes.
//
// READY means that the node has opened its disks and its ports. It does not wait for a majority: the first
// of three nodes would then block "systemctl start" and the boot of its machine, and be killed for a
// timeout. STATUS says whether the node serves clients, or why not. See docs/design/deployment.md.
type notifier struct {
	ready func() error // node.Node.Ready
	log   *slog.Logger
	// watchdog is the silence after which systemd kills the process. Zero means never.
	watchdog time.Duration
	warned   bool // a message was lost, and the log has said so
}

// notifySystemd reports the state of a node until the caller calls end. The end of ctx means that the
// node begins to stop. Without NOTIFY_SOCKET in the environment it does nothing.
func notifySystemd(ctx context.Context, ready func() error, log *slog.Logger) (end func()) {
	if os.Getenv("NOTIFY_SOCKET") == "" {
		return func() {}
	}
	watchdog, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		log.Warn("the watchdog of systemd gets no signs of life", "error", err)
	}
	n := &notifier{ready: ready, log: log, watchdog: watchdog}
	ended := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() { n.run(ctx, ended) })
	return func() { close(ended); running.Wait() }
}

// run sends READY, then each change of the status, and STOPPING when ctx ends or ended is closed.
//
// A sign of life follows each answer of ready, also a negative one, because a restart does not help a node
// that waits for others. The signs cease if the process is frozen, or if ready waits for a lock for ever.
func (n *notifier) run(ctx context.Context, ended <-chan struct{}) {
	defer n.send(daemon.SdNotifyStopping, "STATUS=stopping")
	interval := notifyInterval
	if n.watchdog > 0 {
		interval = min(interval, n.watchdog/3)
	}
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	told := n.status()
	n.send(daemon.SdNotifyReady, told)
	for {
		select {
		case <-ctx.Done():
			return
		case <-ended:
			return
		case <-ticker.C:
		}
		if status := n.status(); status != told {
			n.send(status)
			told = status
		}
		if n.watchdog > 0 {
			n.send(daemon.SdNotifyWatchdog)
		}
	}
}

// status returns the line that "systemctl status" shows.
func (n *notifier) status() string {
	if err := n.ready(); err != nil {
		return "STATUS=" + strings.ReplaceAll(err.Error(), "\n", "; ") // a line break would begin another assignment
	}
	return "STATUS=serving clients"
}

// send sends assignments in one message. Only the first failure is logged.
func (n *notifier) send(assignments ...string) {
	if _, err := daemon.SdNotify(false, strings.Join(assignments, "\n")); err != nil && !n.warned {
		n.warned = true
		n.log.Warn("systemd did not get a message of this node", "error", err)
	}
}
