package streams

import (
	"fmt"
	"strings"
)

// printHalves shows an ID with the names of its halves. A comparison with an earlier release depends on this text.
func printHalves(id ID, separator string) string {
	return fmt.Sprintf("{MS:%d%sSeq:%d}", id.MS, separator, id.Seq)
}

// print has no blank, because blanks separate the fields of a record.
func (r *groupRules) print() string {
	text := fmt.Sprintf("ackTimeoutMS:%d,backoffMS:%v,paused:%t,maxDeliveries:%d,deadPause:%d,deadLetter:%s,filter:%s",
		r.ackTimeoutMS, r.backoffMS, r.paused, r.maxDeliveries, r.deadPause, r.deadLetter, r.filter)
	if l := r.limits; l != (groupLimits{}) {
		text += fmt.Sprintf(",limits:{maxPending:%d,rate:%d,periodMS:%d,keyPending:%d}", l.maxPending, l.rate, l.periodMS, l.keyPending)
	}
	return "{" + strings.ReplaceAll(text, " ", ",") + "}"
}

func (p claimPlace) print() string {
	return fmt.Sprintf("{due:%d,id:%s}", p.due, printHalves(p.id, ","))
}

// print shows the parts of u that are set.
func (u *limitUsage) print() string {
	var parts []string
	if u.ownerless != 0 {
		parts = append(parts, fmt.Sprintf("ownerless:%d", u.ownerless))
	}
	for _, s := range u.window {
		parts = append(parts, fmt.Sprintf("window:{atMS:%d,count:%d}", s.atMS, s.count))
	}
	for kind, l := range u.loans {
		if l != (loan{}) {
			parts = append(parts, fmt.Sprintf("loan:{kind:%d,lent:%d,first:%d,excess:%d,wanted:%d,grownMS:%d,askedMS:%d}",
				kind, l.lent, l.first, l.excess, l.wanted, l.grownMS, l.askedMS))
		}
	}
	if u.timeouts.nextMS != 0 {
		parts = append(parts, "timeouts:"+u.timeouts.print())
	}
	if u.allowances != (allowances{}) {
		parts = append(parts, "allowances:"+u.allowances.print())
	}
	if u.ledger.number != 0 {
		parts = append(parts, "ledger:"+u.ledger.print())
	}
	if u.recountMS != 0 {
		parts = append(parts, fmt.Sprintf("recountMS:%d", u.recountMS))
	}
	return strings.Join(parts, ",")
}

func (t *timeouts) print() string {
	text := fmt.Sprintf("nextMS:%d,jumpedMS:%d,lagMS:%d,lagUntilMS:%d", t.nextMS, t.jumpedMS, t.lagMS, t.lagUntilMS)
	for _, at := range t.cursors {
		text += ",cursor:" + at.print()
	}
	return "{" + text + "}"
}

func (a *allowances) print() string {
	text := fmt.Sprintf("since:%d,askedMS:%d", a.since, a.askedMS)
	for kind, r := range a.refused {
		text += fmt.Sprintf(",of:%s,refused:{firstMS:%d,lastMS:%d,gapMS:%d,untilMS:%d,keeps:%t}",
			a.of[kind].print(), r.firstMS, r.lastMS, r.gapMS, r.untilMS, r.keeps)
	}
	return "{" + text + "}"
}

func (a allowance) print() string {
	return fmt.Sprintf("{allowed:%d,wanted:%d,over:%d,scarce:%t}", a.allowed, a.told.Wanted, a.told.Over, a.scarce)
}

func (l *ledger) print() string {
	text := fmt.Sprintf("number:%d,stale:%t", l.number, l.stale)
	for _, t := range l.turns {
		text += fmt.Sprintf(",turn:{first:%d,endMS:%d}", t.first, t.endMS)
	}
	for _, a := range l.accounts {
		text += fmt.Sprintf(",account:{known:%t,asks:%t,underWay:%t", a.known, a.asks, a.underWay)
		for kind, of := range a.of {
			text += fmt.Sprintf(",of:%s,held:%d", of.print(), a.held[kind])
		}
		text += "}"
	}
	return "{" + text + "}"
}

func (e *endsHead) print() string {
	return fmt.Sprintf(" ends={count:%d first:%s sweep:%s again:%t}", e.count, e.first.print(), e.sweep.print(), e.again)
}

func (e entryEnd) print() string {
	return fmt.Sprintf("{atMS:%d id:%s}", e.atMS, printHalves(e.id, " "))
}

func (s *schedHead) print() string {
	return fmt.Sprintf(" sched={last:%d count:%d repeating:%d bytes:%d first:%s stuckUntilMS:%d}",
		s.last, s.count, s.repeating, s.bytes, printHalves(s.first, " "), s.stuckUntilMS)
}

func (c *compaction) print() string {
	return fmt.Sprintf(" compaction={field:%s keys:%d walking:%t sweeping:%t walk:%s sweep:%s}",
		c.field, c.keys, c.walking, c.sweeping, printHalves(c.walk, " "), printHalves(c.sweep, " "))
}

func (a *agesHead) print() string {
	marks := make([]string, len(a.marks))
	for i, m := range a.marks {
		marks[i] = fmt.Sprintf("{{%d %d} {%d %d} %d}", m.first.MS, m.first.Seq, m.last.MS, m.last.Seq, m.atMS)
	}
	return fmt.Sprintf("{%t %v}", a.on, marks)
}
