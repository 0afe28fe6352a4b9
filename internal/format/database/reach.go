package database

// A Set is a set of numbered databases. Bit n stands for database n.
type Set uint16

// AsSet returns the set of n alone. It is empty for database 0.
func (n Number) AsSet() Set { return 1 << n &^ 1 }

// Numbers returns the databases in rising order.
func (s Set) Numbers() (numbers []Number) {
	for n := range Number(Count) {
		if s&n.AsSet() != 0 {
			numbers = append(numbers, n)
		}
	}
	return numbers
}

// Reach says in which ways clients have come to the numbered databases in which they write. Clients leave out SELECT 0. So on
// a node whose connections start in database 1, the URLs /0 and /1 lead to the same keys.
type Reach struct {
	ByDefault Set `json:"by_default"` // the connection has started there
	BySelect  Set `json:"by_select"`
}

// With returns the ways of r and o together.
func (r Reach) With(o Reach) Reach { return Reach{r.ByDefault | o.ByDefault, r.BySelect | o.BySelect} }

// Shared returns the databases that are reached in both ways.
func (r Reach) Shared() Set { return r.ByDefault & r.BySelect }
