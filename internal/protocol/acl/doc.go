// Package acl holds the rules that say which commands, keys and channels a user may use. They have
// the words and the effects of Redis's ACL rules.
//
// A [User] has a password and selectors. Each selector has rules for commands, patterns of
// keys, and patterns of channels. A command is allowed if one selector allows the command
// and all of its keys or channels. For example, after
//
//	ACL SETUSER ann on >secret +@read ~orders:* (+xadd ~log)
//
// ann may read all keys that begin with "orders:", and append to "log".
//
// [Users] is the set of all users. Neither a User nor Users changes once it is made:
// [User.Apply] returns a changed copy.
package acl
