package owner

import (
	"os"
	"strings"
	"syscall"
)

// Place tells a data directory from its copies, as far as a process can. A node keeps it as JSON in the directory itself.
type Place struct {
	Address string `json:"address"` // at which other nodes reach the node
	Inode   uint64 `json:"inode"`   // differs in a copy of the files, but not in a snapshot of the disk
	// Device and Boot differ in such a snapshot, but may also after a reboot. Boot is empty if the system does not tell.
	Device uint64 `json:"device"`
	Boot   string `json:"boot"`
}

// PlaceOf returns the place of a node that runs at an address. dir is a directory that stays the same for the life of the node.
func PlaceOf(dir, address string) (Place, error) {
	var st syscall.Stat_t
	if err := syscall.Stat(dir, &st); err != nil {
		return Place{}, &os.PathError{Op: "stat", Path: dir, Err: err}
	}
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // without it, each start counts as a reboot

	return Place{Address: address, Inode: st.Ino, Device: uint64(st.Dev), Boot: strings.TrimSpace(string(boot))}, nil //nolint:unconvert // Dev is narrower on some systems
}

// Distance says how far a node is from the place at which it last had the claim.
type Distance uint8

const (
	// Elsewhere is a move or a copy, or a node that has never had the claim.
	Elsewhere Distance = iota
	// SameAddress is a reboot, or a snapshot of the disk in a network with the same names.
	SameAddress
	// SameDirectory is a restart, at any address.
	SameDirectory
)

// From returns the distance of p from an earlier place, which is zero if there is none.
func (p Place) From(earlier Place) Distance {
	sameMount := p.Boot != "" && p.Boot == earlier.Boot && p.Device == earlier.Device
	switch {
	case p.Inode != earlier.Inode:
		return Elsewhere
	case sameMount:
		return SameDirectory
	case p.Address == earlier.Address:
		return SameAddress
	}
	return Elsewhere
}
