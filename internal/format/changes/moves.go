package changes

import "sync"

const (
	// maxMoveBytes bounds the memory of Moves, which then has about 12,000 names. At the bound, the oldest ones are forgotten.
	maxMoveBytes = 1 << 20
	// moveBytes is about the memory of a move, without its name.
	moveBytes = 64
)

// Moves has the names that streams have lately got by a rename or a copy, so that a purge can follow a stream that has jumped over
// its place. It lives in memory, and is safe for concurrent use. Its numbers are the shard's modification numbers, which are the
// same on all replicas, so a new leader can answer too.
//
// A move is noted before it is committed, and stays if its call is undone. So a view may lack a name that Moves has.
type Moves struct {
	mu    sync.Mutex // guards the rest
	begun bool       // whether floor is set
	floor uint64     // moves up to this number may be missing
	moves []move     // the oldest first
	bytes int
}

type move struct {
	number uint64
	name   string
}

// Begin says that all moves after a number will be noted. Only the first call after Lose counts.
func (m *Moves) Begin(number uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.begun {
		m.begun, m.floor = true, number
	}
}

// Lose forgets all moves, because the stored state was replaced.
func (m *Moves) Lose() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.begun, m.moves, m.bytes = false, nil, 0
}

// Add notes that a stream has got a name, with a modification number.
func (m *Moves) Add(number uint64, name []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.moves = append(m.moves, move{number, string(name)})
	m.bytes += moveBytes + len(name)
	for m.bytes > maxMoveBytes {
		oldest := m.moves[0]
		m.floor = max(m.floor, oldest.number)
		m.bytes -= moveBytes + len(oldest.name)
		m.moves[0] = move{}
		m.moves = m.moves[1:]
	}
}

// After returns the names that streams have got after a modification number. ok is false if some may be missing.
func (m *Moves) After(number uint64) (names []string, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, move := range m.moves {
		if move.number > number {
			names = append(names, move.name)
		}
	}
	return names, m.begun && m.floor <= number
}
