package streams

import (
	"slices"
	"strconv"

	"millrace/internal/base/level"
	"millrace/internal/base/wire"
	"millrace/internal/format/intent"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/internal/txn"
	"millrace/resp"
	"millrace/stream/internal/quota"
)

// MAX-PENDING and RATE hold for a whole group, but its partitions are in different shards. So the root keeps a ledger with an
// account for each partition and for the origin. Each of these may use its allowance without asking (partition_quota.go), and the
// allowances follow the work. For example, a group has MAX-PENDING 10, and only partition 0 has had entries so far:
//
//	event                        intent                    allowances   in use
//	                                                       10  0        10  0
//	partition 1 gets entries     _XWANT to the root
//	the root divides anew        _XALLOW to partition 0     5  0        10  0
//	partition 0 gets 3 XACKs     _XWANT, and _XALLOW        5  0         7  0
//	the root has 3 places free   _XALLOW to partition 1     5  3         7  3
//
// The code relies on these invariants:
//
//   - A partition delivers only while it uses less than its allowance. The ledger books the greater of the two, and raises an
//     allowance only out of what is not booked. So the limit holds, whatever is late. Under a RATE with a short period,
//     a partition hands its excess over instead; see partition_tokens.go.
//   - Only _XALLOW changes an allowance, and only its answer lowers what is booked. An account has at most one under way, so they
//     need no order, and a shard without a leader holds up only its own accounts.
//   - No allowance rises while an account has never answered. So a ledger can begin in any state: after an upgrade, a CONVERT, a
//     SCALE, an import, or a change of the limits.
//   - No step waits for time to pass, because a shard's clock may stand still. Only turns do.
//
// Below level.GroupLedger, partitions have fixed shares instead; see partition_loan.go.

const (
	// ledgerTurnMS is how long partitions keep the units of a limit while others get none.
	ledgerTurnMS = 2000
	// ledgerRetryMS is the pause while the root has a change under way, or the shard has too many open intents.
	ledgerRetryMS = 100
	// allowUnits are the units of one _XALLOW in the root's duty.
	allowUnits = 4
)

// ledger is the part of a root's group that divides its limits. All numbers are uvarints.
//
//	+--------+----------+------------------------------+-------------------+
//	| number | stale u8 | for each limit: first, endMS | n, and n accounts |
//	+--------+----------+------------------------------+-------------------+
type ledger struct {
	number   uint64 // of the root's last change when the ledger was opened; zero: it is not open
	stale    bool   // it has news since it was last divided
	turns    [limitKinds]ledgerTurn
	accounts []account // the origin's, and then one for each partition
}

// ledgerTurn says which account comes first for a limit, and until when. endMS is zero while no other waits for its turn.
type ledgerTurn struct {
	first int
	endMS int64
}

// account is what the root knows of one partition.
//
//	+--------------------------------+-----------------------------------------+
//	| known, asks, underWay: u8 each | for each limit: allowance, held uvarint |
//	+--------------------------------+-----------------------------------------+
type account struct {
	known    bool // it has answered an _XALLOW
	asks     bool // it has sent _XWANT since the last _XALLOW began
	underWay bool // an _XALLOW has begun, and has no answer yet
	of       [limitKinds]allowance
	held     [limitKinds]uint64 // while an _XALLOW is under way, the amount that was booked before it
}

func (a *account) booked(k limitKind) uint64 {
	return max(a.of[k].allowed, a.of[k].told.Over, a.held[k])
}

func (d *ledger) empty() bool { return !d.stale && d.accounts == nil }

func (d *ledger) append(b []byte) []byte {
	b = wire.AppendBool(keyspace.AppendUvarints(b, d.number), d.stale)
	for _, t := range d.turns {
		b = keyspace.AppendUvarints(b, uint64(t.first), uint64(t.endMS))
	}
	b = keyspace.AppendUvarints(b, uint64(len(d.accounts)))
	for _, a := range d.accounts {
		b = wire.AppendBool(wire.AppendBool(wire.AppendBool(b, a.known), a.asks), a.underWay)
		for k := range limitKinds {
			b = keyspace.AppendUvarints(a.of[k].append(b), a.held[k])
		}
	}
	return b
}

func readLedger(r *keyspace.Reader) ledger {
	d := ledger{number: r.Uvarint(), stale: r.Bool()}
	for k := range d.turns {
		first := r.Uvarint()
		r.Require(first <= partition.Max)
		d.turns[k] = ledgerTurn{int(first), int64(r.Uvarint())}
	}
	n := r.Uvarint()
	r.Require(n <= partition.Max+1)
	for ; n > 0 && !r.Bad; n-- {
		a := account{known: r.Bool(), asks: r.Bool(), underWay: r.Bool()}
		for k := range limitKinds {
			a.of[k], a.held[k] = readAllowance(r), r.Uvarint()
		}
		d.accounts = append(d.accounts, a)
	}
	return d
}

// accountOf returns the number of the account of the partition or origin h.
func accountOf(h *Head) int {
	if h.isOrigin() {
		return 0
	}
	return h.part.index + 1
}

// holderOf is the reverse of accountOf.
func holderOf(l *partition.Layout, account int) []byte {
	if account == 0 {
		return l.OriginName()
	}
	return l.NameOf(account - 1)
}

// settled reports whether no allowance is about to change.
func (d *ledger) settled() bool {
	return !d.stale && !slices.ContainsFunc(d.accounts, func(a account) bool { return a.underWay })
}

// division returns the allowances that the accounts from the number from on should have of a limit, and whether it is scarce.
func (d *ledger) division(k limitKind, limit uint64, from int, nowMS int64) (allowed []uint64, scarce bool) {
	needs, enough := make([]quota.Need, 0, len(d.accounts)), true
	for _, a := range d.accounts[from:] {
		needs, allowed = append(needs, a.of[k].told), append(allowed, a.of[k].allowed)
		enough = enough && a.of[k].told.Wanted <= a.of[k].allowed && a.of[k].told.Over == 0
	}
	t := &d.turns[k]
	if enough || limit == 0 {
		t.endMS = 0
		return allowed, false
	}
	t.first = max(t.first, from)
	parts := quota.Divide(limit, needs, t.first-from)
	if t.endMS != 0 && t.endMS <= nowMS {
		*t = ledgerTurn{first: from + parts.Next}
		parts = quota.Divide(limit, needs, t.first-from)
	}
	if from+parts.Next == t.first {
		t.endMS = 0
	} else if t.endMS == 0 {
		t.endMS = nowMS + ledgerTurnMS
	}
	return parts.Allowed, parts.Scarce
}

// divide moves the allowances of the accounts from the number from on towards their division, as far as the limits are free. It
// returns the accounts that must get an _XALLOW, and counts these as under way. spent are the tokens in the window of the root.
func (d *ledger) divide(limits groupLimits, spent [limitKinds]uint64, from int, nowMS int64) (changed []int) {
	before := slices.Clone(d.accounts)
	if !slices.ContainsFunc(d.accounts[from:], func(a account) bool { return !a.known }) {
		for k := range limitKinds {
			d.move(k, limits.of(k), spent[k], from, nowMS)
		}
	}
	for i := from; i < len(d.accounts); i++ {
		if a := &d.accounts[i]; !a.underWay && (a.asks || !a.known || a.of != before[i].of) {
			for k := range limitKinds {
				a.held[k] = before[i].booked(k)
			}
			a.asks, a.underWay, changed = false, true, append(changed, i)
		}
	}
	return changed
}

// unbooked returns the part of a limit that no account has booked.
func (d *ledger) unbooked(k limitKind, limit uint64) uint64 {
	for i := range d.accounts {
		limit -= min(limit, d.accounts[i].booked(k))
	}
	return limit
}

// move is divide for one limit.
func (d *ledger) move(k limitKind, limit, spent uint64, from int, nowMS int64) {
	allowed, scarce := d.division(k, limit, from, nowMS)
	free := d.unbooked(k, limit)
	if free < spent { // some account is above its allowance, or was
		free = 0
	}
	for j := range allowed {
		i := (max(d.turns[k].first-from, 0) + j) % len(allowed)
		a := &d.accounts[from+i]
		if a.underWay {
			continue
		}
		booked, now := a.booked(k), &a.of[k]
		next := min(allowed[i], booked+free)
		free -= next - min(next, booked)
		// A partition with nothing to give back need not hear that the limit is scarce. Its end can wait for the next _XALLOW.
		if next != now.allowed || a.asks || scarce && (next > 0 || now.told.Wanted > 0) {
			now.allowed, now.scarce = next, scarce
		}
	}
}

// tendLedger is the duty of a root's group. It returns the time of its next turn, or zero.
func (tx *Tx) tendLedger(root *Head, g *group) (units int, nextMS int64, err error) {
	d := &g.retry.usage.ledger
	if nextMS = keyspace.Earliest(d.turns[ofMaxPending].endMS, d.turns[ofRate].endMS); !d.stale && (nextMS == 0 || nextMS > tx.NowMS) {
		return 0, nextMS, nil
	}
	l, err := tx.layout(root)
	if err != nil {
		return 0, 0, err
	}
	// During a change, some partitions may not have the group or its limits yet.
	if full, err := txn.RefuseIfFull(&tx.Tx); full != nil || err != nil || d.number == 0 && root.part.phase != phaseReady {
		return 0, tx.NowMS + ledgerRetryMS, err
	}
	if d.number == 0 {
		d.number = root.part.change
	}
	d.accounts = append(d.accounts, make([]account, l.Len()+1-len(d.accounts))...)
	from := 0
	if !l.HasOrigin() {
		from, d.accounts[0] = 1, account{}
	}
	d.stale = false
	tx.changedGroup(root, g)
	// While the root's own tokens keep the allowances from rising, no message need come when they return.
	var freeMS int64
	if tx.movesTokens(g) {
		freeMS = tx.rateBelowMS(g, int64(d.unbooked(ofRate, g.limits().rate))+1)
		d.stale = freeMS != 0
	}
	changed := d.divide(g.limits(), [limitKinds]uint64{ofRate: tx.used(g, ofRate)}, from, tx.NowMS)
	for _, i := range changed {
		err = keyspace.FirstError(err, tx.beginAllow(l, g, i))
	}
	if nextMS = keyspace.Earliest(d.turns[ofMaxPending].endMS, d.turns[ofRate].endMS); nextMS != 0 {
		nextMS = max(nextMS, tx.NowMS+ledgerRetryMS) // a turn cannot end while an account is unknown
	}
	return tendUnits + allowUnits*len(changed), keyspace.Earliest(nextMS, freeMS), err
}

// firstAllowances leaves the whole limits to each group of a new origin for which the partitions wait. Otherwise the group would
// deliver nothing until all accounts have answered. The new partitions begin without allowances, so the limits hold.
func (tx *Tx) firstAllowances(root, origin *Head) error {
	if tx.Level < level.LimitsFollowTheCut || tx.mirrorOf(origin.Name) != nil {
		return nil
	}
	groups, err := tx.listGroups(origin)
	if err != nil {
		return err
	}
	for _, g := range groups {
		if !g.limits().shared() || g.wait.owed == 0 {
			continue
		}
		inRoot, err := tx.group(root, g.name)
		if inRoot == nil {
			return err
		}
		var whole [limitKinds]allowance
		for k := range limitKinds {
			whole[k].allowed = g.limits().of(k)
		}
		g.retry.usage.allowances.of = whole
		inRoot.retry.usage.ledger.accounts = []account{{of: whole}}
		tx.changedGroup(origin, g)
		tx.changedGroup(root, inRoot)
	}
	return nil
}

// wakeLedgers opens the ledgers and accounts that a root lacks at the end of a change. So the first read or claim finds an allowance.
func (tx *Tx) wakeLedgers(root *Head) error {
	if !root.isRoot() || tx.Level < level.GroupLedger {
		return nil
	}
	groups, err := tx.listGroups(root)
	for _, g := range groups {
		if !g.limits().shared() {
			continue
		}
		if d := &g.retry.usage.ledger; d.stale || len(d.accounts) <= root.part.count {
			err = keyspace.FirstError(err, tx.noteLedger(root, g))
		}
	}
	return err
}

// noteLedger has the ledger of g divided anew.
func (tx *Tx) noteLedger(root *Head, g *group) error {
	g.retry.usage.ledger.stale = true
	tx.changedGroup(root, g)
	return tx.wakeGroups(root, tx.NowMS)
}

// beginAllow tells the holder of an account of g its allowances.
func (tx *Tx) beginAllow(l *partition.Layout, g *group, account int) error {
	d, name, stream := &g.retry.usage.ledger, holderOf(l, account), strconv.AppendUint(nil, l.Number, 10)
	word := keyspace.AppendUvarints(nil, d.number)
	for _, a := range d.accounts[account].of {
		word = wire.AppendBool(keyspace.AppendUvarints(word, a.allowed), a.scarce)
	}
	if tx.movesTokens(g) {
		a := &d.accounts[account]
		handsOver := a.known && a.of[ofRate].told.Over == 0 // otherwise the booked allowance may not cover its deliveries
		word = tx.appendSpent(wire.AppendBool(word, handsOver), g, tx.passSpent(g, a))
	}
	_, err := txn.Begin(&tx.Tx, l.Name, intent.Intent{
		Parts:      []intent.Part{{Slot: kv.Slot(name), Cmds: [][][]byte{{[]byte("_XALLOW"), name, stream, g.name, word}}}},
		Then:       [][]byte{[]byte("_XALLOWED"), l.Name, stream, g.name, keyspace.AppendUvarints(nil, d.number, uint64(account))},
		Unattended: true,
	})
	return err
}

// ledgerCommand describes a step between a root and its partitions. Its words begin with a key, the value number of the root, and a group.
func ledgerCommand(name string, arity int, summary string, run func(*Tx, [][]byte) (resp.Value, error)) keyspace.Command {
	return keyspace.Command{
		Command: command.Command{
			Name: name, Arity: arity, Flags: command.Write | command.Internal, Group: "transactions", Level: level.GroupLedger,
			Keys: command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"}, Summary: summary,
		},
		Work: dueWork,
		Run: withTx(func(tx *Tx, argv [][]byte) (resp.Value, error) {
			if tx.Level < level.GroupLedger { // the sender has heard of the upgrade first
				return putOff(argv[1]), nil
			}
			return run(tx, argv)
		}),
	}
}

// limitedGroup returns the root or partition and the group that the words of a ledgerCommand name. The group is nil unless it has a
// MAX-PENDING or a RATE.
func (tx *Tx) limitedGroup(argv [][]byte) (*Head, *group, error) {
	number, _ := keyspace.ParseUnsigned(argv[2])
	h, _, err := tx.stream(argv[1])
	if err != nil || h == nil || h.part == nil || h.part.stamp.Number != number {
		return nil, nil, err
	}
	g, err := tx.group(h, argv[3])
	if g == nil || !g.limits().shared() {
		return nil, nil, err
	}
	return h, g, nil
}

// _XWANT root number group word: asks for an _XALLOW. The word has the account and its Need.Wanted of each limit, as uvarints. These
// save a step, and the answer to the _XALLOW replaces them.
var xwant = ledgerCommand("_xwant", 5, "Tells a root that a partition needs more or less of a group's limits.", runXWant)

func runXWant(tx *Tx, argv [][]byte) (resp.Value, error) {
	root, g, err := tx.limitedGroup(argv)
	if !root.isRoot() {
		return resp.OK, err
	}
	r, d := keyspace.NewReader(argv[4]), &g.retry.usage.ledger
	if i := r.Uvarint(); i < uint64(len(d.accounts)) { // otherwise it gets an _XALLOW when its account is opened
		a := &d.accounts[i]
		a.asks = true
		for k := range a.of {
			a.of[k].told.Wanted = min(r.Uvarint(), maxWanted)
		}
	}
	return resp.OK, tx.noteLedger(root, g)
}

// _XALLOWED root number group word reply: books the answer to an _XALLOW. The word has the numbers of the ledger and of the account.
var xallowed = ledgerCommand("_xallowed", 6, "Books a partition's answer about a group's limits.", runXAllowed)

func runXAllowed(tx *Tx, argv [][]byte) (resp.Value, error) {
	root, g, err := tx.limitedGroup(argv)
	if !root.isRoot() {
		return resp.OK, err
	}
	r, d := keyspace.NewReader(argv[4]), &g.retry.usage.ledger
	number, i := r.Uvarint(), r.Uvarint()
	if number != d.number || i >= uint64(len(d.accounts)) {
		return resp.OK, nil
	}
	a, reply := &d.accounts[i], partReplies(argv[5:])[0]
	a.known, a.underWay, a.held = !reply.IsErr(), false, [limitKinds]uint64{}
	if r = keyspace.NewReader(reply.Str); a.known { // of a missing partition it reads zeros
		for k := range a.of {
			a.of[k].told = readNeed(&r)
		}
		tx.takeSpent(g, &r)
	}
	return resp.OK, tx.noteLedger(root, g)
}

// _XSETTLED root group: answers 0 while the root is about to change an allowance of the group, and otherwise 1.
var xsettled = keyspace.Command{
	Command: command.Command{
		Name: "_xsettled", Arity: 3, Flags: command.ReadOnly | command.Internal, Group: "stream", Level: level.GroupLedger,
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
		Summary: "Tells whether a group's limits are at rest among the partitions.",
	},
	Run: withTx(runXSettled),
}

func runXSettled(tx *Tx, argv [][]byte) (resp.Value, error) {
	_, g, _, err := tx.streamGroup(argv[1], argv[2])
	if g != nil && g.retry != nil && !g.retry.usage.ledger.settled() {
		return resp.Int(0), err
	}
	return resp.Int(1), err
}
