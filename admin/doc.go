// Package admin is the client's side of operating a cluster: the types of the JSON that MILLRACE
// answers, the table of problems, and a connection that reads streams and groups.
//
// The command line and the console are built on it. It sends ordinary commands, so neither of them
// can do more than a client of the same user.
package admin
