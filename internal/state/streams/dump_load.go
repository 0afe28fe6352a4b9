package streams

import "millrace/stream/rdb"

// Load creates a stream of any size, with only the features of Redis, at a name that is missing.
func (tx *Tx) Load(k *rdb.Key) error {
	empty := *k.Stream
	empty.Chunks = nil
	if err := tx.restoreStream(k.Name, &empty, k.ExpireAtMS); err != nil {
		return err
	}
	h, err := tx.loadHead(k.Name)
	if err != nil {
		return err
	}
	for c := range k.Chunks {
		if h.Chunks == 0 {
			h.First = ID(c.Entries[0].ID)
		} else if err := tx.putChunk(h, &h.Tail); err != nil {
			return err
		}
		h.Chunks++
		if err := tx.restoreChunk(h, c, true, nil); err != nil {
			return err
		}
	}
	return nil
}
