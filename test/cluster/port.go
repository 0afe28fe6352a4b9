package cluster

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
)

// FreePort returns a port of the loopback address on which nobody listens, for a server that cannot choose one itself. The
// port is below those that the system hands out, so that no other listener or connection gets it by chance in the meantime.
func FreePort() (string, error) {
	const lowest, beyond = 12_000, 32_768
	for range 100 {
		port := fmt.Sprint(lowest + rand.IntN(beyond-lowest))
		if l, err := net.Listen("tcp", "127.0.0.1:"+port); err == nil {
			return port, l.Close()
		}
	}
	return "", errors.New("no port is free")
}
