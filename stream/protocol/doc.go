// Package protocol has the part of streams that needs no stored stream: the parsers of commands, the rules of policies, and
// the messages that shards exchange with routers, mirrors and tools.
//
// A shard and a router call the same parser, so they accept the same commands and give the same refusals. A parser returns its
// refusal as a *resp.Value, which is nil if the arguments are valid. The bytes of a codec are stored or travel between nodes of
// different releases, so they change only with a feature level.
//
// The package has no transaction, reads no clock, and never sees a stored stream. Of the packages of stream, it imports
// only streamid and rdb. Comments name those above it by their folders in stream/internal, as in groups/filter.go.
//
//	start with           for
//	parse.go             IDs in arguments, and the refusals that commands share
//	xadd.go              the arguments of a command; also xread.go, xrange.go, pending.go, trim.go and xsched.go
//	values.go            durations, sizes and times as a client may write them; units.go refuses a wrong unit
//	entry.go             the bytes of an entry; scheduled.go has those of a scheduled one
//	policy.go            the retention of a stream, which xcfgset.go and policy_patterns.go set
//	group_rules.go       the retry policy, the filter and the limits of a group
//	page.go              the answers from which a router merges a reply; also survey.go and trim_minid.go
//	partitioning.go      a partitioned stream in an export or an import
//	feed.go              the answers to a mirror; feed_state.go has all that a stream holds beside its entries
//	feed_packed.go       the bytes of a page of entries for a mirror
//	payload_options.go   the policies in a payload of DUMP, as the text of options
package protocol
