package console

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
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

func tailPage(v *view) error {
	key := v.param("key")
	v.Title, v.Above, v.Actions = "Tail", []link{aboveStream, streamLink(key)}, []link{{Text: "Reload", Href: v.here()}}
	newest, err := v.conn.Newest(key, "+", 10)
	if err != nil {
		return err
	}
	after := "0-0"
	if len(newest) > 0 {
		after = newest[0].ID
	}
	s := v.add(&section{ID: "tail", Head: head("ID", "Time", "Fields"), Tail: href("tail/events", "key", key, "after", after)})
	for _, e := range newest {
		s.row(entryCells(key, &e)...)
	}
	return nil
}

// serveTail sends new entries as server-sent events. Each is a row of the table, as a string of JSON.
func (s *server) serveTail(v *view) {
	if v.poll = true; !v.resume() || !v.enter(s.tails, v.User, tailPause) {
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
	browser, key, after := http.NewResponseController(v.w), v.param("key"), v.param("after")
	_ = browser.SetReadDeadline(time.Time{}) // otherwise the limit for reading the request would end it
	for browser.Flush() == nil {
		entries, err := v.conn.Await(key, after, tailWait)
		if err != nil || v.door.Stamp(v.User) != v.stamp {
			return // the script says that the tail has ended
		}
		v.allowWriting()
		fmt.Fprint(v.w, ":\n\n") // a comment, for proxies that close silent connections
		for _, e := range entries {
			var row strings.Builder
			if after = e.ID; layout().ExecuteTemplate(&row, "row", entryCells(key, &e)) != nil {
				return
			}
			data, _ := json.Marshal(row.String()) // cannot fail for a string
			fmt.Fprintf(v.w, "data: %s\n\n", data)
		}
		time.Sleep(tailPause * time.Duration(len(entries)) / admin.BriefElems)
	}
}
