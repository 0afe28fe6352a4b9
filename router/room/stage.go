package room

// Stage says how full a disk is. It travels between nodes as call.Call.UserStage.
type Stage uint8

// The stages. Each begins when less is free than [Stage.Below] says, but a hold may lower the line of Scarce.
const (
	Enough Stage = iota
	Low
	Scarce
	Exhausted
)

// Below returns the free bytes below which a disk with so large a reserve is at s: all of the reserve, half of it, or an eighth.
// s is not Enough.
func (s Stage) Below(reserveBytes uint64) uint64 {
	return reserveBytes / [...]uint64{Low: 1, Scarce: 2, Exhausted: 8}[s]
}
