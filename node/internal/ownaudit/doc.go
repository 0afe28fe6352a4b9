// Package ownaudit writes the audit lines of the changes that a node makes by itself because a setting asks for them.
//
// As for the commands of clients, no change is made unless its first line was written.
package ownaudit
