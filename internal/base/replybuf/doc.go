// Package replybuf reuses the memory of replies to reads, so that a replay of history leaves no garbage.
//
// A reply is made in a [Builder]. For example, an XRANGE appends its entries to a list that lies in a [Buffer], behind
// some free bytes. The Builder then writes the head of the reply into these bytes, so the entries stay where they are:
//
//	|      free       |                    the list                     |
//	|        | *1000  | *2 $15 1733000000000-0 *2 $1 v $1024 …          |
//	         '------------------------ the reply -----------------------'
//
// A Buffer counts its holders, and is reused once the last one has released it. Releasing is optional: a holder that
// cannot be sure that nobody refers to the bytes keeps its hold, and the garbage collector frees the buffer as usual.
// The sender of a call gets the hold on its reply's Buffer only if it asks for that, with a Tag that is a [Taker].
package replybuf
