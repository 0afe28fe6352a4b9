package stream

// excess is what a stream has beyond its local limits: the first hot entries with so many bytes, and those before an ID.
type excess struct {
	bytes  uint64
	before ID
}

// excess returns what h should upload now. draining says that the upload before has ended short of its aim.
func (tx *Tx) excess(*Head, bool) excess { return excess{} }
