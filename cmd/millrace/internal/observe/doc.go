// Package observe has the verbs that look at a running cluster: status, top, events, slowlog, hotkeys, script and database.
//
// They use the client port. Only status can also ask the HTTP port.
package observe
