package pop

import "millrace/resp"

// Ticket is the router's name for LeaseID.
type Ticket = LeaseID

// Receipt is the router's name for Confirmation.
type Receipt = Confirmation

// MaxReceipts is the router's name for MaxConfirmations.
const MaxReceipts = MaxConfirmations

// ParsePop is the router's name for Parse.
func ParsePop(argv [][]byte) (Args, *resp.Value) { return Parse(argv) }

// WrapPop is the router's name for Wrap.
func WrapPop(id LeaseID, argv [][]byte) [][]byte { return Wrap(id, argv) }

// UnwrapPop is the router's name for Unwrap.
func UnwrapPop(encoded []byte) ([]byte, Confirmation) { return Unwrap(encoded) }
