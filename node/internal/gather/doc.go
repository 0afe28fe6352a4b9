// Package gather asks all nodes for their parts of an answer, and answers such requests from other nodes.
//
// For example, MILLRACE HOTKEYS reaches one node. That node calls [All], each node runs its part "hotkeys", and the caller merges the JSON.
// A node that does not answer within [Timeout] is named as missing, and fails no request. Requests that wait and gathers that run are
// bounded; beyond the bounds they are refused.
package gather
