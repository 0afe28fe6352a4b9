// Package lua runs the Lua 5.1 scripts of EVAL inside a replicated state machine.
//
// [Compile] turns a source into an immutable [Script]. [Script.Run] runs it against a
// [Host], which executes its commands and holds its budget. The package promises:
//
//   - The result and the cost of a run follow from the source, the [Input] and the host's
//     replies, on every processor. No clock, address or order of a Go map is visible.
//   - Every operation pays before it works or allocates (meter.go). When the host refuses a
//     payment the run ends, and the script cannot catch that.
//   - Nothing survives a run, because globals and libraries are read-only.
//
// Results and costs are therefore part of the log format: a change of either needs a new
// feature level.
//
// The parser is gopher-lua's (parse.go). compile*.go turn its syntax tree into Go closures, which work
// on a machine (machine.go). Each library is a file lib_*.go, and reply.go converts between
// Lua values and replies. docs/design/lua.md gives the reasons.
package lua
