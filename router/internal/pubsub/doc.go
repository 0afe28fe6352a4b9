// Package pubsub is a node's side of publish/subscribe: it keeps the subscriptions of the node's clients, fetches the
// messages of all shards, and hands each to its subscribers.
//
// A [Hub] promises:
//
//   - Once the channel that Subscribe returns is closed, the subscriber gets every message that is published later.
//   - It gets the messages of one shard once each, in the order of the log, and those of a split shard before its children's.
//   - If the hub cannot keep these promises, it closes all subscribers. It never leaves a message out, unless that is forged (see Config).
//   - The work for one message is bounded. If a pattern takes more than its share, its subscribers are closed.
//
// hub.go and topic.go have the subscriptions, deliver.go the fan-out, and follow.go the calls to shards. The package knows
// neither connections nor users, and does nothing while the node has no subscribers.
package pubsub
