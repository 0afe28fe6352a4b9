// Package password decides when the password files of the nodes replace the password that the cluster stores for the
// default user, and which files differ.
//
// Until a command changes that user, nothing is stored, and each node uses its own file. After that, two things must not happen:
//
//   - A wrong file on one node must not lock the clients out of the others. So a file counts only once all nodes have it.
//   - A stale file must not undo a command. So a file counts only if no node has known its password before. For example,
//     the files change from A to B, and a client sets C after the first restart. The other nodes restart with B, and C stays.
//
// [Decide] has these rules, and no clock, goroutine or I/O. A [History] remembers the passwords that the node has known, [Files] asks the
// other nodes, and [StartSetting] makes the change.
package password
