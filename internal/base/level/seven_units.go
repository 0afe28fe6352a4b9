package level

// WrongUnitsAreRefused refuses a command whose duration or time is a bare number in the wrong unit.
const WrongUnitsAreRefused = Seven

// AutoIDsHaveTimes makes DELAY or AT a part of the idempotent ID that IDMPAUTO gives an entry.
const AutoIDsHaveTimes = Seven
