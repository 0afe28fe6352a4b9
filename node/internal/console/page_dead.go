package console

import (
	"cmp"
	"errors"
	"fmt"

	"millrace/admin"
)

// maxLetters bounds the dead letters that one confirmation replays or deletes, so that it ends within changeTimeout.
const maxLetters = 5000

// deadPage shows the dead letters of a group, the newest first.
func deadPage(v *view) error {
	key, group := v.param("key"), v.param("group")
	v.Title, v.Above = "Dead letters", []link{aboveStream, streamLink(key), groupLink(key, group)}
	retry, err := v.conn.Retry(key, group)
	if err != nil {
		return err
	}
	dead, s := string(retry.DeadLetter), v.add(&section{ID: "info"})
	if dead == "" {
		v.Actions = v.offer(args{"key": key, "group": group}, "retry")
		s.Empty = "The group has no stream for dead letters. Its retry policy can name one."
		return nil
	}
	depth, err := v.conn.DeadDepth(key, group)
	if err != nil {
		return err
	}
	now := tile{Label: "Waiting now", Value: depth.WaitingText()}
	if depth.Waiting > 0 {
		now.Tone = warning
	}
	if depth.Waiting > 0 || !depth.Exact {
		v.Actions = v.letterActions(key, group, dead)
	}
	s.Tiles = []tile{now, {Label: "Ever made", Value: admin.Number(retry.DeadLetters)}, {Label: "In the stream", Value: retry.DeadLetter.String(), Tone: "small"}}
	if actions[v.param("done")].outcome != nil && depth.Waiting > 0 {
		s.warn(fmt.Sprintf("Letters are left: %s. One confirmation takes the oldest %s, and none that is newer than its preview. A replayed entry may also fail again.",
			depth.WaitingText(), admin.Number(maxLetters)))
	}
	v.letters(v.add(&section{ID: "dead"}), key, group, dead, "replay-letter")
	return nil
}

func groupLink(key, group string) link {
	return link{Text: admin.Text(group).String(), Href: href("group", "key", key, "group", group)}
}

// letterActions returns the actions for all dead letters of a group.
func (v *view) letterActions(key, group, dead string) []link {
	return v.offer(args{"key": key, "group": group, "dead": dead}, "replay-all", "purge-all")
}

// deadTile shows the present depth of a group's dead letters. It comes from the census, because the page is polled.
func deadTile(g *admin.Group) tile {
	t := tile{Label: "Dead letters", Value: g.DeadText()}
	if g.DeadStream == "" { // the census lacks the group, or its new policy
		t.Value = unknown
	}
	if g.DeadDepth > 0 {
		t.Tone = warning
	}
	return t
}

// deadLetters adds the section of dead letters to the page of their group.
func (v *view) deadLetters(key, group, dead string) {
	s := v.add(&section{ID: "dead", Title: "Dead letters"})
	if v.letters(s, key, group, dead, "replay"); s.Entries != nil || s.Links != nil {
		s.Actions = append([]link{{Text: "Show all", Href: href("dead", "key", key, "group", group)}}, v.letterActions(key, group, dead)...)
	}
}

// letters fills s with the dead letters of a group. replay names the action that leads back to the page.
func (v *view) letters(s *section, key, group, dead, replay string) {
	s.Head, s.Empty = letterHead(), "There are no dead letters."
	v.entryRows(s, dead, cmp.Or(v.param("letters"), "+"), "letters", func(e *admin.Entry) *entryRow {
		if e.Cut && e.Get("_dead-reason") == "" {
			if s.Notes == nil {
				s.warn("Letters with an unknown reason are too large for this list to tell their group.")
			}
			return letterRow(dead, e)
		}
		if !e.LetterOf(key, group) {
			return nil
		}
		row, a := letterRow(dead, e), args{"key": key, "group": group, "dead": dead, "id": e.ID}
		row.Actions, row.Tools = v.offer(a, replay), append(row.Tools, v.offer(a, "delete-letter")...)
		return row
	})
	if s.Links != nil {
		s.Empty = "The newest letters of this stream are those of other groups."
	}
}

// chosenLetters leaves out the letters that are newer than the preview, so that a confirmation holds while more of them come.
func (a args) chosenLetters() admin.LetterChoice {
	return admin.LetterChoice{Until: a.now(), Most: maxLetters}
}

func proposeReplay(c *admin.Conn, a args) (proposal, error) {
	plan, err := c.PlanReplay(a["key"], a["group"], a["deleted"] == "readd", a.chosenLetters())
	return letterProposal(c, plan, err)
}

func proposePurge(c *admin.Conn, a args) (proposal, error) {
	plan, err := c.PlanPurge(a["key"], a["group"], a.chosenLetters())
	return letterProposal(c, plan, err)
}

// letterProposal returns a proposal whose answer is "17-20" if 17 of 20 letters were done.
func letterProposal(c *admin.Conn, plan admin.LetterPlan, err error) (proposal, error) {
	if err == nil && plan.Letters == 0 {
		err = errors.New("the group has no dead letters")
	}
	return proposal{Plan: plan.Plan, unshown: plan.IDs(), run: func() (string, error) {
		done, err := c.CarryOut(plan)
		if _, refused := errors.AsType[admin.Refusal](err); refused || errors.Is(err, admin.ErrInDoubt) {
			return "", err
		}
		return fmt.Sprintf("%d-%d", done, plan.Letters), nil // another error only says that some letters were left alone
	}}, err
}

// letterOutcome returns the outcome of an action on all letters. others explains the letters that it has left alone.
func letterOutcome(verb, others string) func(answer string) string {
	return func(answer string) string {
		var done, all int64
		if _, err := fmt.Sscanf(answer, "%d-%d", &done, &all); err != nil {
			return ""
		}
		if done < all {
			return fmt.Sprintf("%s %s of %s. %s", verb, admin.Number(done), admin.Counted(all, "dead letter"), others)
		}
		return fmt.Sprintf("%s %s.", verb, admin.Counted(done, "dead letter"))
	}
}
