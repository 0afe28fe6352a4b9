// Package streamid has the ID of a stream's entry, with its order, its neighbours and its encodings.
//
// It imports only the standard library, so that any package can name an entry. It reads no clock: [ID.Next] takes the time
// as an argument. Package protocol parses the IDs in the arguments of commands.
package streamid
