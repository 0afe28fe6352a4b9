package console

import (
	"time"

	"millrace/admin"
)

// pageOf returns the rows that the request asks for, and adds a pager to s.
func pageOf[T any](v *view, s *section, rows []T) []T {
	s.Links = v.pager(len(rows))
	return rows[min(v.offset(), len(rows)):min(v.offset()+pageRows, len(rows))]
}

func slowLogPage(v *view) error {
	v.Title = "Slow log of this node"
	s := v.add(&section{ID: "slow", Head: head("Time (UTC)", "#Took", "Client", "Command"), Empty: "No command took longer than slowlog-log-slower-than."})
	slow, err := v.conn.SlowLog(4 * pageRows)
	for _, e := range pageOf(v, s, slow) {
		s.row(token(e.Time.Format(time.DateTime)), figure(admin.Seconds(e.Seconds)), token(e.Client), code(e.Command))
	}
	return err
}

func settingsPage(v *view) error {
	v.Title = "Settings of this node"
	s := v.add(&section{ID: "settings", Head: head("Name", "Value", "Actions")})
	settings, err := v.conn.Settings("*")
	for _, p := range settings {
		s.row(token(p.Name), code(p.Value), cell{Links: v.offer(args{"name": p.Name}, "set")})
	}
	return err
}

func usersPage(v *view) error {
	v.Title, v.Actions = "Users", v.offer(args{}, "new-user")
	s := v.add(&section{ID: "users", Head: head("User", "Rules", "Actions")})
	users, err := v.conn.Users()
	for _, u := range pageOf(v, s, users) {
		s.row(code(u.Name), code(u.Rules), cell{Links: v.offer(args{"name": string(u.Name)}, "change-user", "delete-user")})
	}
	return err
}
