package keyed

import (
	"testing"

	"millrace/test/chaos/check"
)

func TestDeliveries(t *testing.T) {
	one := []Entry{{ID: id(1, 0)}}
	for name, tell := range map[string]func(d *Deliveries, bad bool){
		"pending without a reply": func(d *Deliveries, bad bool) {
			d.Seen(pick(bad, one, nil))
			d.Pending("a", one[0].ID)
		},
		"pending without an error": func(d *Deliveries, bad bool) {
			d.InDoubt(pick(bad, "a", "b"))
			d.Pending("a", one[0].ID)
		},
		"never delivered": func(d *Deliveries, bad bool) {
			d.Seen(pick(bad, one, nil))
			d.Check(one)
		},
	} {
		tellTwice(t, "W1", name, func(p *check.Problems, bad bool) { tell(NewDeliveries("jobs g", p, &Tally{}), bad) })
	}
}
