package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// socketBytes returns the bytes that each open TCP connection of a child process has received, by the kernel's count.
// The keys are inodes. It leaves out the connections to the given ports of the process. A process that has ended has none.
func socketBytes(pid int, exceptPorts []int) (map[uint64]int64, error) {
	process, err := unix.PidfdOpen(pid, 0)
	if errors.Is(err, unix.ESRCH) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("pidfd_open: %w", err)
	}
	defer unix.Close(process)
	dir := fmt.Sprintf("/proc/%d/fd/", pid)
	files, _ := os.ReadDir(dir) // it may have ended by now
	received := map[uint64]int64{}
	for _, f := range files {
		target, _ := os.Readlink(dir + f.Name())
		number, err := strconv.Atoi(f.Name())
		if err != nil || !strings.HasPrefix(target, "socket:") {
			continue
		}
		fd, err := unix.PidfdGetfd(process, number, 0)
		if err != nil {
			continue // it was closed by now; a node that seems to receive nothing fails the drill
		}
		var stat unix.Stat_t
		statErr := unix.Fstat(fd, &stat)
		info, infoErr := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		local, _ := unix.Getsockname(fd)
		unix.Close(fd)
		addr, isIPv4 := local.(*unix.SockaddrInet4)
		if statErr == nil && infoErr == nil && isIPv4 && !slices.Contains(exceptPorts, addr.Port) {
			received[stat.Ino] = int64(info.Bytes_received)
		}
	}
	return received, nil
}
