// Package data has the verbs for a cluster's data: stream, group, consumer, queue, key, retention, retry, dlq and schedule.
//
// They send only commands that any client could send as the same user. Package admin plans the changes, as it
// does for the console, and package rows reads the files of stream add.
package data
