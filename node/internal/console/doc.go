// Package console serves the web console of a node under /ui/.
//
// Each request opens a connection to the node's router as the user that has logged in, and sends ordinary
// commands. So the console can do nothing that the user could not do with redis-cli.
//
// A page is a function in page_*.go that adds sections (view.go), and a line in menu.go; one template shows them all.
// element.go reads keys other than streams, and package job knows the formats of job frameworks.
// A change is a line in the table of actions.go. Everything works without JavaScript; static/console.js only keeps pages fresh, continues searches, and copies.
package console
