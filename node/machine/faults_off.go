//go:build !faults

package machine

import "millrace/shard"

func withFaults(m streamMachine) shard.Machine { return m }
