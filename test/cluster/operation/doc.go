// Package operation tests the operator's work on real clusters: settings, users, secrets, TLS, inspection and upgrades.
package operation
