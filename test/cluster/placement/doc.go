// Package placement tests where shards and their leaders are, while nodes of real clusters join, drain and leave, and shards split.
package placement
