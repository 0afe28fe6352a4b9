package level

// Seven is the level after release 1.2. A check names one of the rules below instead.
const Seven = 7

// TrimsFinish lets a trim that stops at its bound go on: in the steps of a router, or else by itself.
const TrimsFinish = Seven

// RepliesFit lowers the bounds of the replies of XREAD and XCLAIM in a record, and brings _XWEIGH and the option _ROOM.
const RepliesFit = Seven
