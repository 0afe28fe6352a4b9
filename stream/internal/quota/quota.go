package quota

// Need is what a partition tells about one limit.
type Need struct {
	// Wanted is about the amount that it uses, plus the entries that wait there.
	Wanted uint64
	// Over is the amount that it uses if that is above its allowance, and otherwise zero.
	Over uint64
}

// Next returns the need of a partition that has last told n. While the old number is near enough, it stays. Otherwise each
// answer would change the allowances, and each new allowance would bring another answer.
func (n Need) Next(allowed, used, waiting uint64) Need {
	next, exact := Need{Wanted: n.Wanted}, used+waiting
	stillShort := n.Wanted > allowed && exact > allowed
	nearEnough := exact <= n.Wanted && n.Wanted-exact <= n.Wanted/16
	if !stillShort && !nearEnough {
		next.Wanted = exact + exact/32
	}
	if used > allowed {
		next.Over = used
	}
	return next
}

// Division is the result of [Divide].
type Division struct {
	Allowed []uint64 // for each partition
	Scarce  bool     // some partition gets less than it wants
	// Next is the partition that is to be the first in the next turn. It differs from the present one only if some partitions get
	// nothing because others come before them.
	Next int
}

// Divide gives each partition what it wants, and all of them equal parts of the rest. If the limit is too low for that, those that want
// most get equal parts. For example, a limit of 10 gives 1, 5 and 4 to partitions that want 1, 50 and 90.
//
// An amount that is in use cannot be taken back, so it counts in full: Σ max(Allowed, Over) is at most limit, unless Σ Over is
// above it. Units that do not divide evenly go to the partitions from first on.
func Divide(limit uint64, needs []Need, first int) Division {
	d := deal(limit, needs, first)
	if !d.Scarce || taken(needs, 0) > limit {
		return d
	}
	// A partition that is above its part need not idle until the others have theirs. It only must give something back.
	wishes := make([]Need, len(needs))
	for i, n := range needs {
		wishes[i].Wanted = n.Wanted
	}
	for i, part := range deal(limit, wishes, first).Allowed {
		if over := needs[i].Over; over > 0 {
			d.Allowed[i] = max(d.Allowed[i], min(part, over-1))
		}
	}
	return d
}

// taken returns the sum that the partitions take if none is allowed more than level.
func taken(needs []Need, level uint64) (sum uint64) {
	for _, n := range needs {
		sum += max(min(n.Wanted, level), n.Over)
	}
	return sum
}

// deal raises all allowances together for as long as the limit permits.
func deal(limit uint64, needs []Need, first int) Division {
	d := Division{Allowed: make([]uint64, len(needs)), Next: first}
	if taken(needs, 0) > limit {
		d.Scarce = true
		return d
	}
	level := uint64(0)
	for high := limit; level < high; {
		if mid := level + (high-level+1)/2; taken(needs, mid) <= limit {
			level = mid
		} else {
			high = mid - 1
		}
	}
	rest, stopped := limit-taken(needs, level), false
	for j := range needs {
		i := (first + j) % len(needs)
		n := needs[i]
		d.Allowed[i] = min(n.Wanted, level)
		switch {
		case n.Wanted <= level || stopped || level == limit:
		case n.Over > level:
			d.Allowed[i]++
		case rest > 0:
			d.Allowed[i]++
			rest--
		default:
			if stopped = true; level == 0 {
				d.Next = i
			}
		}
		d.Scarce = d.Scarce || d.Allowed[i] < n.Wanted
	}
	if !d.Scarce {
		for i := range needs {
			d.Allowed[i] += rest / uint64(len(needs))
		}
	}
	return d
}
