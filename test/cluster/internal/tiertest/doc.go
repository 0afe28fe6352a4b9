// Package tiertest gives the tests of clusters a bucket, and streams with cold entries whose values can be checked.
// It is apart from package cluster so that the other users of that package do not link a mock of S3.
package tiertest
