// Package redact removes passwords from commands before they are shown in a log or to a monitor.
package redact
