package keyspace

import "fmt"

// Findings keeps the error of the first failed check.
type Findings struct{ First error }

func (d *Findings) That(ok bool, format string, args ...any) {
	if !ok && d.First == nil {
		d.First = fmt.Errorf(format, args...)
	}
}

func (d *Findings) Count(what string, counted, found uint64) {
	d.That(counted == found, "the count of %[2]s is %[1]d, but there are %[3]d", counted, what, found)
}

// Leases compares a stored timetable of leases with the exact one.
func (d *Findings) Leases(of string, got, want *TimeIndex) {
	d.Count("leases of "+of, got.Count, want.Count)
	d.That((got.FirstMS == 0) == (want.Count == 0) && got.FirstMS <= want.FirstMS, "the first lease of %s ends at %d, but its record says %d", of, want.FirstMS, got.FirstMS)
}
