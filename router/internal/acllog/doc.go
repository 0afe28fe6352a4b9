// Package acllog keeps the entries of ACL LOG: the last commands and logins that a node has refused.
// It decides nothing, and stores nothing on disk.
package acllog
