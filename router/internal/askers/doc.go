// Package askers remembers which programs have lately asked a node for the slots, and so have a cluster client.
// A planned stop needs that to choose its replies. The set is bounded, and is kept only in memory.
package askers
