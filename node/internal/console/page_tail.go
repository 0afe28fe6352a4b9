package console

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"millrace/admin"
)

// A tail sends up to admin.BriefElems entries after each pause: 200 a second. It ends after tailFor.
const (
	tailPause = 500 * time.Millisecond
	tailWait  = 5 * time.Second
	tailFor   = 15 * time.Minute
)

// tailStart older entries fill the screen of a new tail.
const tailStart = 25

func tailPage(v *view) error {
	key := v.param("key")
	v.Title, v.Above = admin.Text(key).String(), []link{aboveStream}
	v.streamTabs(key)
	v.Actions = []link{{Text: "Reload", Href: v.here()}}
	after := "0-0"
	newest, unread := v.conn.Newest(key, "+", tailStart)
	switch {
	case admin.Unreadable(unread): // new entries need no bucket
		info, err := v.conn.Stream(key)
		if err != nil {
			return err
		}
		after = info.LastID
	case unread != nil:
		return unread
	case len(newest) > 0:
		after = newest[0].ID
	}
	column := readPartitionColumn(v.conn, key)
	s := v.add(&section{ID: "tail", Head: column.head(), Tail: href("tail/events", "key", key, "after", after, "partitions", string(column))})
	if unread != nil {
		s.warn("Only new entries are shown. " + sentence(unread))
	}
	for _, e := range newest {
		s.Entries = append(s.Entries, newEntryRow(key, &e, column.cells(&e)...))
	}
	return nil
}

// serveTail sends new entries as server-sent events. Each is a row of the list, as a string of JSON.
func (s *server) serveTail(v *view) {
	v.poll = true // a tail does not keep its session alive
	if !v.resume() || !v.enter(s.tails, v.User, tailPause) {
		return
	}
	defer s.tails.leave(v.User)
	ctx, cancel := context.WithTimeout(v.r.Context(), tailFor)
	defer cancel()
	if err := v.connect(ctx); err != nil {
		v.fail(statusOf(err), err)
		return
	}
	defer v.conn.Close()
	v.w.Header().Set("Content-Type", "text/event-stream")
	key, after, column := v.param("key"), v.param("after"), partitionColumn(v.param("partitions"))
	browser := http.NewResponseController(v.w)
	_ = browser.SetReadDeadline(time.Time{}) // otherwise the limit for reading the request would end it
	for browser.Flush() == nil {
		entries, skipped, err := v.following(key, after)
		loggedOut := v.LoggedIn && v.door.Ended(v.beganUS)
		if err != nil || loggedOut || v.door.Stamp(v.User) != v.stamp {
			return // the script says that the tail has ended
		}
		v.allowWriting()
		fmt.Fprint(v.w, ":\n\n") // a comment, for proxies that close silent connections
		if skipped {
			v.sendEvent(`<p class="gap warning">` + textSkipped + `</p>`)
		}
		for _, e := range entries {
			v.sendRow(newEntryRow(key, &e, column.cells(&e)...))
			after = e.ID
		}
		if browser.Flush() != nil {
			return
		}
		time.Sleep(tailPause * time.Duration(len(entries)) / admin.BriefElems)
	}
}

const textSkipped = "Entries are left out here, because more than 200 came in a second. millrace stream tail shows all."

// following returns the next entries after an ID, the oldest first. If more wait than a tail sends at once, it skips
// to the newest ones. Otherwise the tail of a busy stream would fall ever further behind, and still look live.
func (v *view) following(key, after string) (entries []admin.Entry, skipped bool, err error) {
	batch, err := v.conn.Await(key, after, "", tailWait)
	entries = batch.Entries
	if err != nil || len(entries) < admin.BriefElems {
		return entries, false, err
	}
	newest, err := v.conn.Newest(key, "+", admin.BriefElems)
	if err != nil || len(newest) < admin.BriefElems {
		return entries, false, err // the stream was trimmed in between
	}
	slices.Reverse(newest)
	last := entries[len(entries)-1].ID
	if admin.CompareIDs(newest[0].ID, last) <= 0 {
		return entries, false, nil // the next call takes the rest
	}
	return newest, true, nil
}

// sendRow sends a row of the list as an event.
func (v *view) sendRow(row *entryRow) {
	var out strings.Builder
	_ = layout().ExecuteTemplate(&out, "entry", row) // the same template has made the page
	v.sendEvent(out.String())
}

// sendEvent sends HTML as a string of JSON.
func (v *view) sendEvent(html string) { fmt.Fprintf(v.w, "data: %s\n\n", quote(html)) }
