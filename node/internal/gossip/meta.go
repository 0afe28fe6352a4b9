package gossip

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"millrace/internal/base/level"
)

// Meta describes a node to the others.
type Meta struct {
	// Levels are the feature levels that the node serves.
	Levels level.Range
	// PeerPort, ClientPort and HTTPPort are ports of the member's host; 0 for none.
	PeerPort, ClientPort, HTTPPort uint16
	// Cluster is the first part of the ID of the node's cluster, 0 while it is in none.
	Cluster uint64
	// Secrets is a mark of the node's cluster secrets: nodes with the same secrets have the same.
	Secrets uint64
	// InCluster means that the node belongs to a cluster. Otherwise it waits for one.
	InCluster bool
	// Draining means that the node is about to stop and takes no new work.
	Draining bool
	// Short means that the node's disk is short of room, so that streams whose uploads lag must not grow.
	Short bool
	// Full means that the node's disk is nearly full.
	Full bool
	// Scarce means that a nearly full disk has so little room that workers may take no jobs.
	Scarce bool
	// Exhausted means that only an eighth of that room is left.
	Exhausted bool
	// TakenZero and TakenNumbered mean that the node has lately seen a job taken from database 0, and from another one.
	TakenZero, TakenNumbered bool
	// DiskMiB is the size of the node's disk, and DiskUsed the part of it that is taken, in percent.
	DiskMiB  uint32
	DiskUsed uint8
}

// announcement is the metadata that a member sends: Meta and two fields of this
// package. memberlist allows 512 bytes.
//
//	 0         1       9          11     13       15     17        25        33      34       38     39      40
//	+---------+-------+----------+------+--------+------+---------+---------+-------+--------+------+-------+--------+
//	| version | start | levels   | peer | client | http | cluster | secrets | flags | disk   | used | n     | host   |
//	| u8 ≥ 1  | u64   | min, max | port | port   | port |         |         |       | in MiB | in % |       |        |
//	|         |       | 2 × u8   | u16  | u16    | u16  | u64     | u64     | u8    | u32    | u8   | u8    | n B    |
//	+---------+-------+----------+------+--------+------+---------+---------+-------+--------+------+-------+--------+
//
// A later version may append fields but never changes these. So bytes after host are
// skipped. All eight flags are in use. start is in milliseconds since the Unix epoch; it
// tells which of two processes with one name was first. Other nodes dial host rather
// than the IP of the packet, because a host name stays valid when the IP changes.
type announcement struct {
	Meta
	start time.Time // of the process; truncated to a millisecond
	host  string
}

const (
	metaVersion   = 1
	metaHeaderLen = 40
	maxHostLen    = 255

	flagInCluster = 1 << 0
	flagDraining  = 1 << 1
	flagFull      = 1 << 2
	flagScarce    = 1 << 3
	flagShort     = 1 << 4

	flagExhausted     = 1 << 5
	flagTakenZero     = 1 << 6
	flagTakenNumbered = 1 << 7
)

func (a announcement) encode() []byte {
	b := make([]byte, 0, metaHeaderLen+len(a.host))
	b = append(b, metaVersion)
	b = binary.BigEndian.AppendUint64(b, uint64(a.start.UnixMilli()))
	b = append(b, a.Levels.Min, a.Levels.Max)
	for _, v := range []uint16{a.PeerPort, a.ClientPort, a.HTTPPort} {
		b = binary.BigEndian.AppendUint16(b, v)
	}
	b = binary.BigEndian.AppendUint64(b, a.Cluster)
	b = binary.BigEndian.AppendUint64(b, a.Secrets)
	var flags byte
	if a.InCluster {
		flags |= flagInCluster
	}
	if a.Draining {
		flags |= flagDraining
	}
	if a.Full {
		flags |= flagFull
	}
	if a.Short {
		flags |= flagShort
	}
	if a.Scarce {
		flags |= flagScarce
	}
	if a.Exhausted {
		flags |= flagExhausted
	}
	if a.TakenZero {
		flags |= flagTakenZero
	}
	if a.TakenNumbered {
		flags |= flagTakenNumbered
	}
	b = binary.BigEndian.AppendUint32(append(b, flags), a.DiskMiB)
	b = append(b, a.DiskUsed, byte(len(a.host)))
	return append(b, a.host...)
}

func decodeAnnouncement(b []byte) (announcement, error) {
	if len(b) < metaHeaderLen {
		return announcement{}, fmt.Errorf("metadata has %d bytes, its header needs %d", len(b), metaHeaderLen)
	}
	if b[0] == 0 {
		return announcement{}, errors.New("metadata has version 0")
	}
	n := int(b[39])
	if len(b) < metaHeaderLen+n {
		return announcement{}, fmt.Errorf("metadata announces a host of %d bytes and has %d", n, len(b)-metaHeaderLen)
	}
	if b[0] == metaVersion && len(b) > metaHeaderLen+n {
		return announcement{}, fmt.Errorf("metadata has %d bytes after its end", len(b)-metaHeaderLen-n)
	}
	host := string(b[metaHeaderLen : metaHeaderLen+n])
	for _, c := range []byte(host) { // the host is dialled, printed and logged
		if c <= ' ' || c >= 0x7f || c == '/' {
			return announcement{}, fmt.Errorf("metadata has the invalid host %q", host)
		}
	}
	return announcement{
		start:      time.UnixMilli(int64(binary.BigEndian.Uint64(b[1:]))),
		Levels:     level.Range{Min: b[9], Max: b[10]},
		PeerPort:   binary.BigEndian.Uint16(b[11:]),
		ClientPort: binary.BigEndian.Uint16(b[13:]),
		HTTPPort:   binary.BigEndian.Uint16(b[15:]),
		Cluster:    binary.BigEndian.Uint64(b[17:]),
		Secrets:    binary.BigEndian.Uint64(b[25:]),
		InCluster:  b[33]&flagInCluster != 0,
		Draining:   b[33]&flagDraining != 0,
		Full:       b[33]&flagFull != 0,
		Short:      b[33]&flagShort != 0,
		Scarce:     b[33]&flagScarce != 0,
		DiskMiB:    binary.BigEndian.Uint32(b[34:]),
		DiskUsed:   b[38],

		Exhausted:     b[33]&flagExhausted != 0,
		TakenZero:     b[33]&flagTakenZero != 0,
		TakenNumbered: b[33]&flagTakenNumbered != 0,
		host:          host,
	}, nil
}
