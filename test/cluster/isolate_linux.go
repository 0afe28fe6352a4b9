package cluster

import (
	"fmt"
	"net"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

// MustBeIsolated fails a test that does not run under isolate.sh. After it, all ports of the loopback interface are free,
// and no other address can be reached.
func MustBeIsolated(t *testing.T) {
	t.Helper()
	if err := raiseLoopback(); err != nil {
		t.Fatalf("this test must run under isolate.sh: %v", err)
	}
}

// raiseLoopback turns the loopback interface on. It refuses unless all interfaces are off, as in a new network namespace.
var raiseLoopback = sync.OnceValue(func() error {
	interfaces, err := net.Interfaces()
	if err != nil {
		return err
	}
	for _, i := range interfaces {
		if i.Flags&net.FlagUp != 0 {
			return fmt.Errorf("the interface %s is up", i.Name)
		}
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	request, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	request.SetUint16(unix.IFF_UP)
	return unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, request)
})
