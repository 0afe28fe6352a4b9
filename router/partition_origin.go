package router

import "millrace/internal/format/partition"

// A stepCourse says where the steps of a command on an ordinary stream go. If the stream is converted between two of them, the
// command cannot begin again, because a part of it is done. Its other steps go to the origin, which has the same entries and shard.
type stepCourse struct {
	q      *request
	layout *partition.Layout // nil while the stream is ordinary
}

// followsToOrigin reports whether a step has failed with err because of a CONVERT, and has to be sent again. It runs in the writer.
func (s *stepCourse) followsToOrigin(err error) bool {
	redirect := redirectIn(err)
	if redirect == nil || s.layout != nil {
		return false
	}
	if l, _ := s.q.relearn(redirect.Layout.Name, forever); l != nil && l.HasOrigin() { // otherwise err stands
		s.layout = l
	}
	return s.layout != nil
}

// address returns the words of a step for the place where the entries are.
func (s *stepCourse) address(argv [][]byte) [][]byte {
	if s.layout == nil {
		return argv
	}
	wrapped := partition.Stamp{Number: s.layout.Number, Version: partition.AnyVersion}.Wrap(argv)
	wrapped[partition.EnvelopeWords+s.q.cmd.Keys.First] = s.layout.OriginName()
	return wrapped
}
