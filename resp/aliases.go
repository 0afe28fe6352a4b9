package resp

// FillLimit is a limit for [Reader.Fill], in bytes, for callers that have none of their own.
const FillLimit = 64 << 10
