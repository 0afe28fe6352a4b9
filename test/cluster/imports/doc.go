// Package imports moves data into real clusters from Redis, from files and from other clusters, and out again.
// Most of its tests need redis-server; the flag -source names another one.
package imports
