package console

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"millrace/admin"
)

const (
	// A deletion looks for up to maxEquals equal elements, as far as equalsReach beyond the chosen one.
	maxEquals, equalsReach = 10_000, 100_000
	// commandBytes of an element stand in the command of a preview. The whole element is shown below it.
	commandBytes = 80
)

// deletion returns the link that deletes e, if the key is a queue and the user may do that. The page shows so many equals of e, including e.
func (k *key) deletion(e *element, equals int) []link {
	a := k.address(e)
	a["end"] = k.v.param("end")
	if equals > 1 {
		a["equals"] = strconv.Itoa(equals)
	}
	switch k.kind {
	case admin.ListQueue:
		return k.v.offer(a, "delete-element")
	case admin.SortedQueue:
		return k.v.offer(a, "delete-member")
	}
	return nil
}

// proposeDeleteMember plans to delete a member of a sorted set. The confirmation holds only while the member keeps its score.
func proposeDeleteMember(k *key, a args) (proposal, error) {
	e, err := k.locate(a)
	if err != nil {
		return proposal{}, err
	}
	p := k.removal(e, "ZREM", k.name)
	p.Effect, p.unshown = "Deletes this member.", append(p.unshown, e.score)
	return p, nil
}

// proposeDeleteElement plans to delete an element of a list. Pushes and pops change its index, so LREM finds it by its bytes.
// That could hit another one if the list has equal elements: see proposeDeleteAt.
func proposeDeleteElement(k *key, a args) (proposal, error) {
	e, err := k.locate(a)
	if err != nil {
		return proposal{}, err
	}
	equals, err := k.equals(e)
	shownEquals, _ := strconv.Atoi(a["equals"]) // 0 if the page has shown no other
	switch {
	case err != nil:
		return proposal{}, err
	case equals == 0:
		return proposal{}, errGone
	case equals < shownEquals: // the one that has gone may be the chosen one
		return proposal{}, errMoved
	case equals > 1:
		return proposeDeleteAt(k, e, a)
	}
	p := k.removal(e, "LREM", k.name, e.place.direction())
	p.Effect, p.unshown = "Deletes the one element that has these bytes now, unless a worker takes it first.", append(p.unshown, "alone")
	if fmt.Sprint(e.place.index()) != a["index"] {
		p.Effect += " The list has moved since you chose it. If it had equal elements then, this may be another of them."
	}
	return p, nil
}

// direction returns the number with which LREM and LPOS search from the end that p counts from.
func (p place) direction() string {
	if p.fromRight {
		return "-1"
	}
	return "1"
}

// equals counts the elements with the bytes of e, including e.
func (k *key) equals(e *element) (int, error) {
	reply, err := k.v.conn.Do("LPOS", k.name, string(e.data), "RANK", e.place.direction(),
		"COUNT", strconv.Itoa(maxEquals), "MAXLEN", fmt.Sprint(e.place.offset+equalsReach))
	return len(reply.Elems), err
}

// removal returns the proposal to run a command that ends with e.
func (k *key) removal(e *element, words ...string) proposal {
	shown := string(e.data[:min(len(e.data), commandBytes)])
	if len(shown) < len(e.data) {
		shown += "..."
	}
	return proposal{
		Words: append(slices.Clip(words), shown), unshown: []string{fmt.Sprint(k.db), e.digest()}, element: e,
		run: func() (string, error) {
			reply, err := k.v.conn.Change(append(words, string(e.data))...)
			return admin.Plain(reply), err
		},
	}
}

var errMoved = errors.New("the list has moved and has had equal elements, so nothing was deleted: choose the element again")

// proposeDeleteAt plans to delete one of several equal elements. Only its index tells it from the others, so the confirmation holds only
// while that index and the number of equal elements stay the same. WATCH covers the time from this check to the deletion.
func proposeDeleteAt(k *key, e *element, a args) (proposal, error) {
	c, index := k.v.conn, fmt.Sprint(e.place.index())
	if err := cmp.Or(k.v.need("MULTI"), k.v.need("LSET", k.name, index, "MARK"), k.v.need("EXEC")); err != nil {
		return proposal{}, err
	}
	if _, err := c.Do("WATCH", k.name); err != nil {
		return proposal{}, err
	}
	there, err := k.readRange(e.place, 1)
	if err != nil {
		return proposal{}, err
	}
	if index != a["index"] || len(there) == 0 || there[0].digest() != e.digest() {
		return proposal{}, errMoved
	}
	equals, err := k.equals(e)
	effect := fmt.Sprintf("The list has %s with these bytes. Deletes only the one at index %s, by giving it a unique mark and removing that in one transaction.",
		admin.Counted(int64(equals), "element"), index)
	run := func() (string, error) {
		mark := "deleted-" + rand.Text()
		replies, err := k.v.conn.Transact([]string{"LSET", k.name, index, mark}, []string{"LREM", k.name, e.place.direction(), mark})
		if err != nil || len(replies) == 0 {
			return "", cmp.Or(err, errMoved)
		}
		return admin.Plain(replies[1]), nil
	}
	return proposal{
		Words: []string{"LSET", k.name, index, "MARK"}, Effect: effect,
		unshown: []string{fmt.Sprint(k.db), e.digest(), strconv.Itoa(equals)}, element: e, run: run,
	}, err
}

// proposeEmpty plans to delete a list or a sorted set. The confirmation holds only while its outline stays the same.
// That of a busy queue never does, so the preview links to a plan that also deletes the new arrivals.
func proposeEmpty(k *key, a args) (proposal, error) {
	if !k.ordered {
		return proposal{}, errors.New("the queue is empty, or the key is no list and no sorted set")
	}
	effect := fmt.Sprintf("Deletes the %s %s in database %d, at this moment with %s.", k.title, nameText(k.name), k.db, admin.Counted(k.count, k.noun))
	p := proposal{Words: []string{"DEL", k.name}, Effect: effect, unshown: []string{fmt.Sprint(k.db), k.kind}}
	if a["arrivals"] == "delete" {
		p.Effect += " All that arrive until you confirm are deleted too."
		p.run = func() (string, error) {
			reply, err := k.v.conn.Change("DEL", k.name)
			return fmt.Sprint(reply.Int * max(k.count, 1)), err // the request that confirms has counted anew
		}
		return p, nil
	}
	shown, err := k.outline(k.count)
	p.Effect += " If it changes before you confirm, you are asked again."
	p.unshown = append(p.unshown, shown)
	p.others = []link{{Text: "Delete new arrivals too", Href: href("do/empty-queue", k.args("arrivals", "delete").params()...)}}
	p.run = func() (string, error) { return fmt.Sprint(k.count), k.deleteUnchanged(shown) }
	return p, err
}

// outline describes a queue by its length and its two ends. The ends show an arrival that a worker's take has made up for.
func (k *key) outline(length int64) (string, error) {
	text := fmt.Append(nil, length)
	for _, end := range []place{{}, {fromRight: true}} {
		there, err := k.readRange(end, 1)
		if err != nil {
			return "", err
		}
		for _, e := range there {
			text = fmt.Append(text, " ", e.digest())
		}
	}
	return string(text), nil
}

var errChanged = errors.New("the queue has changed, so nothing was deleted: choose Empty queue again")

// deleteUnchanged deletes a queue if it has this outline. WATCH covers the time from the check to the deletion.
func (k *key) deleteUnchanged(outline string) error {
	c := k.v.conn
	if _, err := c.Do("WATCH", k.name); err != nil {
		return err
	}
	length, err := c.Do(k.length, k.name)
	if err != nil {
		return err
	}
	if now, err := k.outline(length.Int); err != nil || now != outline {
		return cmp.Or(err, errChanged)
	}
	replies, err := k.v.conn.Transact([]string{"DEL", k.name})
	if err == nil && len(replies) == 0 {
		return errChanged
	}
	return err
}

// emptyOutcome returns the outcome of proposeEmpty, whose answer is the length of the queue just before its deletion.
func emptyOutcome(answer string) string {
	n, _ := strconv.ParseInt(answer, 10, 64) // anything else is 0
	if n <= 0 {
		return "The queue was empty already."
	}
	return "Emptied the queue. It had " + admin.Counted(n, "element") + " just before."
}

// removalOutcome returns the outcome of an action whose answer is 0 if it came too late.
func removalOutcome(done, late string) func(answer string) string {
	return func(answer string) string {
		if answer == "0" {
			return late
		}
		return done
	}
}
