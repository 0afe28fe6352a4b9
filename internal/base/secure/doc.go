// Package secure has the TLS of the listeners and clients of this binary.
//
// A [Store] has the certificate of a listener, its key and the authorities that it trusts. It
// reads them from files, and reads them again when they change, so that a new certificate
// needs no restart. Connections that are open keep the certificate that they began with.
//
// A [Conn] is the server's side of a connection. Its handshake reads a bounded number of
// bytes, and its Close never waits for the client. [Reason] says in plain words why a
// handshake failed.
//
// An [Authority] signs certificates for tests and for local clusters. It is no tool to
// manage the certificates of a real one.
package secure
