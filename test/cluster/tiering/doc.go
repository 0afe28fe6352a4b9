// Package tiering tests streams whose old entries are in a bucket, on real clusters.
package tiering
