package features

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"millrace/admin"
	"millrace/test/cluster"
)

// A feature is one kind of state that a stream can have. TestFeaturesAgainstMoves takes a stream with each of them through
// each move of features_moves_test.go, compares all replies about it (features_sight_test.go), and lets the state have its effect.
// A new feature adds a row to features, and one to outages.
// The scripts have the notation of cluster.Play.
type feature struct {
	name   string
	before string // gives the state to a stream that has the entries of plainStream
	shows  string // shows the state after the move without waiting; it must fail if the move has lost the state
	works  string // then lets the state have its effect
	// instead replaces plainStream.works, if the state changes its replies.
	instead string
	// remains shows what is left after a move that loses the state.
	remains string
	// partitioned marks a stream that has nothing of plainStream, because it takes no IDs. Commands refuse to move it.
	partitioned bool
	// cold marks a stream that has entries in the bucket. COPY and DUMP refuse it.
	cold bool
}

// base returns the part of plainStream that the feature's stream has.
func (f feature) base() feature {
	if f.partitioned {
		return feature{}
	}
	return plainStream
}

// plainStream is the state that every move keeps for every stream.
var plainStream = feature{
	before: `XADD KEY 1-0 kind new item tea
		XADD KEY 2-0 kind paid item milk
		XADD KEY 3-0 kind new item salt
		XGROUP CREATE KEY reader 0
		XREADGROUP GROUP reader ann NOACK COUNT 1 STREAMS KEY >`,
	shows: `XRANGE KEY - 3-0 => 1-0,kind,new,item,tea,2-0,kind,paid,item,milk,3-0,kind,new,item,salt
		XINFO GROUPS KEY => name,reader,.*last-delivered-id,1-0,entries-read,1,.*
		XREADGROUP GROUP reader ann NOACK COUNT 1 STREAMS KEY > => KEY,2-0,.*`,
	works: `XINFO GROUPS KEY => name,reader,[^-]*-delivered-id,2-0,entries-read,\d*,lag,\d+(,name.*)?`,
}

// featurePolicies is the parameter stream-policies of each cluster that has features at first.
const featurePolicies = "{pattern}* TRIM-MAXLEN 3"

// coldPartitionEntries matches all entries of the feature cold-partitions.
const coldPartitionEntries = `\d+-\d*1,k,a,n,1,\d+-\d*1,k,a,n,2(,\d+-\d*1,k,a,n,[345],v,BIG){3}(,\d+-\d*0,k,d,n,[678],v,BIG){3}`

var features = []feature{
	{
		name: "pending",
		before: `XGROUP CREATE KEY workers 0
			XREADGROUP GROUP workers ann COUNT 2 STREAMS KEY >
			XACK KEY workers 2-0`,
		shows: `XPENDING KEY workers - + 9 => 1-0,ann,\d+,1
			XREADGROUP GROUP workers bob STREAMS KEY > => KEY,3-0,[^-]*`,
		works: `XACK KEY workers 1-0 3-0 => 2`,
	},
	{
		name:   "policy",
		before: `XCFGSET KEY TRIM-MAXLEN 3`,
		shows:  `XINFO STREAM KEY POLICY => trim-maxlen,3,.*`,
		works: `XADD KEY 4-0 a b
			until XRANGE KEY - + => 2-0,.*,4-0,a,b`,
	},
	{
		name:   "delete-empty",
		before: `XCFGSET KEY DELETE-EMPTY 1h`,
		shows:  `XINFO STREAM KEY POLICY => .*,own,delete-empty,.*,delete-empty,3600000,.*`,
	},
	{
		name:  "pattern",
		shows: `XINFO STREAM KEY POLICY => trim-maxlen,3,.*`,
		works: `XADD KEY 4-0 a b
			until XRANGE KEY - + => 2-0,.*,4-0,a,b`,
	},
	{
		name: "retries",
		before: `XGROUP CREATE KEY workers 0
			XGROUP CFGSET KEY workers ACK-TIMEOUT 1h BACKOFF 1h MAX-DELIVERIES 2
			XREADGROUP GROUP workers ann STREAMS KEY >
			XNACK KEY workers FAIL IDS 1 2-0
			XNACK KEY workers FATAL IDS 1 3-0`,
		shows: `XPENDING KEY workers RETRY - + 9 => 1-0,ann,.*,taken,2-0,.*,waiting,3-0,.*,spent`,
		works: `XNACK KEY workers FAIL IDS 1 1-0 DELAY 100
			until XREADGROUP GROUP workers bob STREAMS KEY > => KEY,1-0,[^-]*
			XNACK KEY workers FAIL IDS 1 1-0
			XPENDING KEY workers RETRY - + 1 => 1-0,.*,spent`,
	},
	{
		name: "letters",
		before: `XGROUP CREATE KEY workers 0
			XGROUP CFGSET KEY workers ACK-TIMEOUT 1h MAX-DELIVERIES 1 DEAD-LETTER DEAD
			XREADGROUP GROUP workers ann STREAMS KEY >
			XNACK KEY workers FATAL IDS 1 1-0
			until XLEN DEAD => 1`,
		shows: `XINFO GROUPS KEY POLICY => .*,dead-letter,DEAD,.*`,
		works: `XNACK KEY workers FATAL IDS 1 2-0
			until XRANGE DEAD - + => .*,_dead-id,1-0,.*,_dead-stream,KEY,_dead-id,2-0,.*`,
	},
	{
		name:   "delayed",
		before: `XADD KEY DELAY 1h * task remind => @.*`,
		shows:  `XSCHED LIST KEY => @[^@]*,task,remind`,
		works: `XADD KEY DELAY 100 * task soon
			until XRANGE KEY (3-0 + => [-\d]+,task,soon
			XSCHED LIST KEY => @[^@]*,task,remind`,
	},
	{
		name:   "repeating",
		before: `XSCHED SET KEY report EVERY 1d * task report`,
		shows: `XSCHED LIST KEY => @[^@]*,report,task,report
			XINFO STREAM KEY POLICY => .*,next-step-ms,\d+,.*`,
		works: `XSCHED SET KEY report EVERY 1s * task report
			until XRANGE KEY (3-0 + COUNT 1 => .*,task,report,_sched-name,report,.*
			XSCHED CANCEL KEY report => 1
			XINFO STREAM KEY POLICY => .*,scheduled,0,.*`,
	},
	{
		name:   "expiry",
		before: `XADD KEY EX 3600 4-0 offer tea`,
		shows:  `XINFO STREAM KEY POLICY => .*,expiring,1,.*,next-step-ms,\d+,.*`,
		works: `XADD KEY PX 100 5-0 offer milk
			until XRANGE KEY 4-0 + => 4-0,offer,tea`,
	},
	{
		name: "compaction",
		before: `XCFGSET KEY COMPACT item
			XADD KEY 4-0 item soap
			XADD KEY 5-0 item soap
			until XLEN KEY => 4`,
		shows: `XINFO STREAM KEY POLICY => .*,compact,item,.*`,
		works: `XADD KEY 6-0 item milk
			until XRANGE KEY - + => 1-0,[^-]*,3-0,[^-]*,5-0,item,soap,6-0,item,milk`,
	},
	{
		name: "filter",
		before: `XGROUP CREATE KEY workers 0
			XGROUP CFGSET KEY workers FILTER f.kind=="paid"`,
		shows: `XREADGROUP GROUP workers ann STREAMS KEY > => KEY,2-0,kind,paid,item,milk`,
	},
	{
		// The script belongs to the stream's shard.
		name:    "script",
		before:  `EVAL return(redis.call('XRANGE',KEYS[1],'3-0','3-0')) 1 KEY => 3-0,.*`,
		shows:   `EVALSHA 692a343635ecd92f2bd4d7f0d04e60ae79f9dc09 1 KEY => 3-0,kind,new,item,salt`,
		works:   `EVAL return(redis.call('XADD',KEYS[1],'4-0','a','b')) 1 KEY => 4-0`,
		remains: `EVAL return(redis.call('XRANGE',KEYS[1],'3-0','3-0')) 1 KEY => 3-0,kind,new,item,salt`,
	},
	{
		// The sets have the slot of the stream, and keep their names.
		name: "sets",
		before: `SADD {sets}numbers 3 1 2
			SADD {sets}words tea milk
			EXPIRE {sets}words 3600`,
		shows: `SMEMBERS {sets}numbers => 1,2,3
			SMEMBERS {sets}words => tea,milk
			TTL {sets}words => \d{4}`,
		works: `SADD {sets}numbers 2 0 => 1
			SPOP {sets}numbers 9 => 0,1,2,3
			SREM {sets}words tea salt => 1`,
	},
	{
		name:   "fence",
		before: `XFENCE KEY 7`,
		shows: `XADD KEY FENCE 6 * a b => FENCED .*
			XFENCE KEY => [89]|\d\d+`,
		works: `XADD KEY FENCE 7 * a b => FENCED .*`,
	},
	{
		// The lists have the slot of the stream, and keep their names. The first has a gap, and has had one at its left end.
		name: "lists",
		before: `RPUSH {lists}waiting a x b c x d
			LREM {lists}waiting 0 x => 2
			RPOPLPUSH {lists}waiting {lists}waiting => d
			LMOVE {lists}waiting {lists}active LEFT RIGHT => d
			LINSERT {lists}waiting AFTER c x
			RPUSH {lists}waiting e
			LREM {lists}waiting 1 x => 1
			LPOP {lists}waiting => a
			EXPIRE {lists}active 3600`,
		shows: `LRANGE {lists}waiting 0 -1 => b,c,e
			LRANGE {lists}active 0 -1 => d
			TTL {lists}active => \d{4}`,
		works: `LPUSH {lists}waiting f => 4
			LINDEX {lists}waiting 2 => c
			RPOP {lists}waiting 9 => e,c,b,f`,
	},
	{
		name: "idmp",
		before: `XCFGSET KEY IDMP-DURATION 3600
			XADD KEY IDMP till 17 * a b`,
		shows: `XADD KEY IDMP till 17 * a b
			XLEN KEY => 4`,
	},
	{
		// The entries of an EXEC are stored as one block. Its deleted entries stay in it for 30 seconds.
		// The trim cuts the first block, both have holes in the middle, and the second has lost the entry in its key.
		name: "holes",
		before: `DEL KEY
			MULTI
			XADD KEY 0-1 gone trimmed
			XADD KEY 0-2 gone trimmed
			XADD KEY 1-0 kind new item tea
			XADD KEY 1-1 gone deleted
			XADD KEY 2-0 kind paid item milk
			XADD KEY 3-0 kind new item salt
			EXEC => 0-1,.*,3-0
			MULTI
			XADD KEY 4-0 gone deleted
			XADD KEY 5-0 item soap
			XADD KEY 6-0 gone deleted
			XADD KEY 7-0 item rice
			XADD KEY 8-0 gone deleted
			EXEC => 4-0,.*,8-0
			XTRIM KEY MINID 1 => 2
			XDEL KEY 1-1 4-0 6-0 8-0 => 4
			XGROUP CREATE KEY reader 1-0 ENTRIESREAD 1`,
		shows: `XLEN KEY => 5
			XRANGE KEY (3-0 + => 5-0,item,soap,7-0,item,rice
			XREVRANGE KEY + - => 7-0,[^-]*,5-0,[^-]*,3-0,[^-]*,2-0,[^-]*,1-0,[^-]*
			XINFO STREAM KEY => .*,last-generated-id,8-0,max-deleted-entry-id,8-0,entries-added,11,recorded-first-entry-id,1-0,.*`,
		// As in Redis, the lag of a group may be unknown while deleted entries lie ahead of it.
		instead: `XINFO GROUPS KEY => name,reader,[^-]*-delivered-id,2-0,entries-read,,lag,3?`,
		works: `XDEL KEY 0-2 1-1 4-0 6-0 8-0 => 0
			XDEL KEY 5-0 7-0 => 2
			XADD KEY 9-0 item oil
			XTRIM KEY MAXLEN 3 => 1
			XRANGE KEY - + => 2-0,[^-]*,3-0,[^-]*,9-0,item,oil`,
	},
	{
		name: "ordered",
		before: `XGROUP CREATE KEY workers 0 ORDERED kind
			XREADGROUP GROUP workers ann STREAMS KEY > => KEY,1-0,[^-]*,2-0,[^-]*`,
		shows: `XINFO GROUPS KEY POLICY => .*,ordered,kind,parked,1(,max-pending,.*)?
			XPENDING KEY workers - + 9 => 1-0,ann,\d+,1,2-0,ann,\d+,1`,
		works: `XACK KEY workers 2-0 => 1
			XREADGROUP GROUP workers bob STREAMS KEY > => ()
			XACK KEY workers 1-0 => 1
			XREADGROUP GROUP workers bob STREAMS KEY > => KEY,3-0,[^-]*`,
		remains: `XREADGROUP GROUP workers bob COUNT 2 STREAMS KEY > => KEY,1-0,[^-]*,2-0,[^-]*
			XACK KEY workers 1-0 => 1
			XREADGROUP GROUP workers bob STREAMS KEY > => KEY,3-0,[^-]*`,
	},
	{
		name: "limits",
		before: `XGROUP CREATE KEY workers 0 MAX-PENDING 1 RATE 50/1h
			XREADGROUP GROUP workers ann STREAMS KEY > => KEY,1-0,[^-]*`,
		shows: `XINFO GROUPS KEY POLICY => .*,max-pending,1,rate,50/1h,key-pending,,held-by,max-pending,(lag-ms,\d*,)?missed,0
			XREADGROUP GROUP workers bob STREAMS KEY > => ()`,
		works: `XACK KEY workers 1-0 => 1
			XREADGROUP GROUP workers bob STREAMS KEY > => KEY,2-0,[^-]*`,
		// A mirror keeps the limit and not the pending entry. An RDB file keeps the entry and not the limit.
		remains: `XREADGROUP GROUP workers bob STREAMS KEY > => KEY,(1-0,[^-]*|2-0,[^-]*3-0,[^-]*)`,
	},
	{
		// No entry has the field, so all share one key.
		name: "fair",
		before: `XGROUP CREATE KEY workers 0 FAIR tenant KEY-PENDING 2
			XREADGROUP GROUP workers ann STREAMS KEY > => KEY,1-0,[^-]*,2-0,[^-]*`,
		shows: `XINFO GROUPS KEY POLICY => .*,fair,tenant,parked,1,.*,key-pending,2,held-by,key-pending,(lag-ms,\d*,)?missed,0(,keyless,3)?
			XPENDING KEY workers - + 9 => 1-0,ann,\d+,1,2-0,ann,\d+,1`,
		works: `XREADGROUP GROUP workers bob STREAMS KEY > => ()
			XACK KEY workers 2-0 => 1
			XREADGROUP GROUP workers bob STREAMS KEY > => KEY,3-0,[^-]*`,
		remains: `XREADGROUP GROUP workers bob COUNT 2 STREAMS KEY > => KEY,1-0,[^-]*,2-0,[^-]*`,
	},
	{
		// The key a moves from partition 1 to 3, and the key d stays in partition 0.
		name: "partitions", partitioned: true,
		before: `XPART CREATE KEY 2 BY k
			XGROUP CREATE KEY workers 0 ORDERED k
			XADD KEY * k a n 1 => \d+-1
			XPART SCALE KEY 4
			XADD KEY * k a n 2 => \d+-\d*3
			XADD KEY * k d n 3`,
		shows: `XPART INFO KEY => field,k,version,2,state,ready,.*,number,3,.*
			XINFO GROUPS KEY POLICY => .*,ordered,k,parked,0(,max-pending,.*)?
			XLEN KEY => 3`,
		works: `XADD KEY * k a n 4 => \d+-\d*3
			until XREADGROUP GROUP workers ann COUNT 1 STREAMS KEY > => KEY,\d+-1,k,a,n,1
			XACK KEY workers ID => 1
			until XREADGROUP GROUP workers ann COUNT 1 STREAMS KEY > => KEY,\d+-\d*3,k,a,n,2
			XACK KEY workers ID => 1
			until XREADGROUP GROUP workers ann COUNT 1 STREAMS KEY > => KEY,\d+-\d*3,k,a,n,4`,
		remains: `XLEN KEY => 3
			XRANGE KEY - + => .*\d+-1,k,a,n,1,.*\d+-\d*3,k,a,n,2.*
			XREADGROUP GROUP workers ann STREAMS KEY > => KEY,.*k,a,n,1.*`,
	},
	{
		name: "partitioned-queue", partitioned: true,
		before: `XPART CREATE KEY 2 BY k
			XCFGSET KEY TRIM-MAXLEN 2 IDMP-DURATION 3600
			XGROUP CREATE KEY workers 0 ORDERED k
			XGROUP CFGSET KEY workers ACK-TIMEOUT 1h MAX-DELIVERIES 2 DEAD-LETTER DEAD MAX-PENDING 40
			XGROUP CREATE KEY tenants $ FAIR k KEY-PENDING 3 RATE 40/1m
			XADD KEY IDMP till 17 * k a n 1
			XREADGROUP GROUP workers ann STREAMS KEY >
			XNACK KEY workers FATAL IDS 1 ID
			until XLEN DEAD => 1
			XPART SCALE KEY 4
			XADD KEY * k a n 2
			XADD KEY * k a n 3
			XADD KEY DELAY 1h * k d n later => @.*`,
		shows: `XINFO STREAM KEY POLICY => trim-maxlen,[28],.*
			XINFO GROUPS KEY POLICY => .*,fair,k,.*,rate,40/1m,key-pending,3,.*,max-deliveries,2,.*dead-letter,DEAD,.*,ordered,k,.*,max-pending,40,.*
			XSCHED LIST KEY => @[^@]*,k,d,n,later
			XADD KEY IDMP till 17 * k a n 1 => \d+-1
			XLEN KEY => 3`,
		works: `until XREADGROUP GROUP workers ann STREAMS KEY > => KEY,[-\d]+,k,a,n,2
			XNACK KEY workers FAIL IDS 1 ID DELAY 50
			until XREADGROUP GROUP workers bob STREAMS KEY > => KEY,[-\d]+,k,a,n,2
			XNACK KEY workers FAIL IDS 1 ID
			until XRANGE DEAD - + => .*k,a,n,1,.*k,a,n,2,.*
			until XREADGROUP GROUP workers bob STREAMS KEY > => KEY,[-\d]+,k,a,n,3`,
		remains: `XRANGE KEY - + => .*k,a,n,1,.*k,a,n,2,.*k,a,n,3
			XLEN DEAD => 1`,
	},
	{
		// The origin has two entries that the group has yet to read, so the group waits in partition 1.
		name: "converted", partitioned: true,
		before: `XADD KEY 1-1 k a n 1
			XADD KEY 1-2 k d n 2
			XGROUP CREATE KEY workers 0 ORDERED k
			XPART CONVERT KEY 2 BY k
			XADD KEY * k a n 3 => \d+-1`,
		shows: `XPART INFO KEY => field,k,version,1,state,ready,.*,origin,number,256,.*,length,2,.*,cut,1-2
			XLEN KEY => 3`,
		works: `until XREADGROUP GROUP workers ann STREAMS KEY > => KEY,1-1,k,a,n,1,1-2,k,d,n,2
			XREADGROUP GROUP workers ann STREAMS KEY > => ()
			XACK KEY workers 1-1 1-2 => 2
			until XREADGROUP GROUP workers ann STREAMS KEY > => KEY,\d+-1,k,a,n,3`,
		remains: `XRANGE KEY - + => 1-1,k,a,n,1,1-2,k,d,n,2,\d+-1,k,a,n,3
			XREADGROUP GROUP workers ann COUNT 1 STREAMS KEY > => KEY,1-1,k,a,n,1`,
	},
	{
		name: "local-limit", cold: true,
		before: `XCFGSET KEY LOCAL-MAXBYTES 1mb LOCAL-MAXAGE 30d
			XADD KEY 4-0 v BIG
			XADD KEY 5-0 v BIG
			XADD KEY 6-0 v BIG
			until XINFO STREAM KEY POLICY => .*,cold-segments,1`,
		shows: `XINFO STREAM KEY POLICY => .*,local-maxbytes,1048576,.*,cold-entries,5,cold-segments,1`,
		works: `XADD KEY 7-0 v BIG
			XADD KEY 8-0 v BIG
			until XINFO STREAM KEY POLICY => .*,cold-entries,7,cold-segments,2
			XRANGE KEY 4-0 + => 4-0,v,BIG,5-0,v,BIG,6-0,v,BIG,7-0,v,BIG,8-0,v,BIG`,
		remains: `XINFO STREAM KEY POLICY => .*,local-maxbytes,,.*,cold-entries,0,cold-segments,0
			XRANGE KEY 4-0 + => 4-0,v,BIG,5-0,v,BIG,6-0,v,BIG`,
	},
	{
		// The entries up to 9-0 are cold. The group stands among them, and 7-0 is deleted but still in its segment.
		// XREADGROUP may end its reply before a block that is not loaded, so each call after the upload asks for one entry.
		name: "cold", cold: true,
		before: `XADD KEY 4-0 v BIG
			XADD KEY 5-0 item soap
			XGROUP CREATE KEY workers 0
			XREADGROUP GROUP workers ann STREAMS KEY >
			XACK KEY workers 1-0 3-0 4-0 => 3
			XADD KEY 6-0 v BIG
			XADD KEY 7-0 gone deleted
			XADD KEY 8-0 item rice
			XADD KEY 9-0 v BIG
			XADD KEY 10-0 v BIG
			XCFGSET KEY LOCAL-MAXBYTES 1mb
			until XINFO STREAM KEY POLICY => .*,cold-entries,9,.*
			XDEL KEY 7-0 => 1`,
		shows: `XLEN KEY => 9
			XRANGE KEY 4-0 + => 4-0,v,BIG,5-0,item,soap,6-0,v,BIG,8-0,item,rice,9-0,v,BIG,10-0,v,BIG
			XREVRANGE KEY 8-0 - COUNT 2 => 8-0,item,rice,6-0,v,BIG
			XINFO STREAM KEY => .*,max-deleted-entry-id,7-0,entries-added,10,.*,first-entry,1-0,.*
			XPENDING KEY workers - + 9 => 2-0,ann,\d+,1,5-0,ann,\d+,1
			XINFO GROUPS KEY => .*,name,workers,.*,last-delivered-id,5-0,.*`,
		instead: `XINFO GROUPS KEY => name,reader,[^-]*-delivered-id,2-0,.*`,
		works: `XREADGROUP GROUP workers bob COUNT 1 STREAMS KEY > => KEY,6-0,v,BIG
			XREADGROUP GROUP workers bob COUNT 1 STREAMS KEY > => KEY,8-0,item,rice
			XCLAIM KEY workers bob 0 2-0 5-0 => 2-0,kind,paid,item,milk,5-0,item,soap
			XDEL KEY 3-0 7-0 => 1
			XTRIM KEY MAXLEN 7 => 1
			XRANGE KEY - + COUNT 2 => 2-0,kind,paid,item,milk,4-0,v,BIG`,
		remains: `XRANGE KEY 4-0 + => 4-0,v,BIG,5-0,item,soap,6-0,v,BIG,8-0,item,rice,9-0,v,BIG,10-0,v,BIG
			XREADGROUP GROUP workers bob COUNT 1 STREAMS KEY > => KEY,2-0,kind,paid,item,milk`,
	},
	{
		// In each partition, all entries but the last are cold. The key a is in partition 1, and d in partition 0.
		// The group is done with the first entry of a, the second one is pending, and the third one is deleted.
		// The read between the keys gives the entries of d the greater IDs.
		name: "cold-partitions", partitioned: true, cold: true,
		before: `XPART CREATE KEY 2 BY k
			XGROUP CREATE KEY workers 0
			XADD KEY * k a n 1
			until XREADGROUP GROUP workers ann NOACK STREAMS KEY > => KEY,.*,n,1
			XADD KEY * k a n 2
			until XREADGROUP GROUP workers ann STREAMS KEY > => KEY,.*,n,2
			XADD KEY * k a gone deleted
			XADD KEY * k a n 3 v BIG
			XADD KEY * k a n 4 v BIG
			XADD KEY * k a n 5 v BIG
			XREVRANGE KEY + - COUNT 1
			XADD KEY * k d n 6 v BIG
			XADD KEY * k d n 7 v BIG
			XADD KEY * k d n 8 v BIG
			XCFGSET KEY LOCAL-MAXBYTES 1mb
			until XINFO STREAM KEY POLICY => .*,cold-entries,7,.*
			XRANGE KEY - + COUNT 3 => .*,(?P<id>[-\d]+),k,a,gone,deleted
			XDEL KEY ID => 1`,
		shows: `XRANGE KEY - + => ` + coldPartitionEntries + `
			XINFO STREAM KEY POLICY => .*,local-maxbytes,1048576,.*,cold-entries,6,cold-segments,2,partitions,2
			XPENDING KEY workers - + 9 => \d+-\d*1,ann,\d+,1`,
		works: `until XREADGROUP GROUP workers bob COUNT 1 STREAMS KEY > => KEY,[-\d]+,k,a,n,3,v,BIG
			XAUTOCLAIM KEY workers bob 0 0 COUNT 1 => .*,k,a,n,2,.*
			XPART SCALE KEY 4
			XADD KEY * k a n 9 v BIG
			XADD KEY * k a n 10 v BIG
			XADD KEY * k a n 11 v BIG
			until XINFO STREAM KEY POLICY => .*,cold-entries,8,cold-segments,3,partitions,4
			XREVRANGE KEY + - COUNT 3 => .*,\d+-\d*3,k,a,n,9,v,BIG`,
		// A failback loses only the pending entry, JSON lines only the local limit, and the other moves both.
		remains: `XRANGE KEY - + => ` + coldPartitionEntries + `
			XINFO STREAM KEY POLICY => .*,local-maxbytes,(,.*,cold-entries,0|1048576,.*,cold-entries,6),.*
			until XREADGROUP GROUP workers bob COUNT 1 STREAMS KEY > => KEY,[-\d]+,k,a,n,(2|3,v,BIG)
			XPENDING KEY workers - + 1 => \d+-\d*1,.*
			XRANGE KEY ID ID => [-\d]+,k,a,n,2`,
	},
	{
		// The stream has all that one stream can have at once. Its groups have missed, failed, parked and unfiltered entries.
		name: "everything",
		before: `DEL KEY
			XADD KEY 0-1 gone trimmed
			XADD KEY 0-2 gone trimmed
			XADD KEY 1-0 kind new item tea
			XADD KEY 2-0 kind paid item milk
			XADD KEY 3-0 kind new item salt
			XGROUP CREATE KEY slow 0
			XREADGROUP GROUP slow ann COUNT 1 STREAMS KEY >
			XCFGSET KEY TRIM-MAXLEN 3
			until XLEN KEY => 3
			XCFGSET KEY TRIM-MAXLEN 99 TRIM-MAXBYTES 1gb TRIM-MAXAGE 30d FULL-BYTES 2gb TRIM-REFS KEEPREF COMPACT item
			XCFGSET KEY IDMP-DURATION 3600 IDMP-MAXSIZE 50
			XGROUP CREATE KEY reader 1-0 ENTRIESREAD 1
			XADD KEY IDMP till 17 * kind new amount 5
			XADD KEY IDMP till 17 * kind new amount 5
			XADD KEY EX 3600 * kind paid amount 2.50
			XADD KEY * kind refund amount 7
			XSCHED SET KEY cancelled EVERY 1d * task none
			XSCHED CANCEL KEY cancelled => 1
			XADD KEY IDMP till 18 DELAY 1h EX 60 * task remind
			XSCHED SET KEY report EVERY 1d * task report
			XGROUP CREATE KEY workers 0 ORDERED kind
			XGROUP CFGSET KEY workers ACK-TIMEOUT 1h BACKOFF 1h,2h MAX-DELIVERIES 5 DEAD-LETTER DEAD DEAD-PAUSE 9
			XREADGROUP GROUP workers ann STREAMS KEY > => KEY,1-0,[^-]*,2-0,[^-]*,(?P<id>[-\d]+),kind,refund,.*
			XACK KEY workers ID => 1
			XNACK KEY workers FAIL IDS 1 1-0 DELAY 10ms
			until XREADGROUP GROUP workers bob STREAMS KEY > => KEY,1-0,[^-]*
			XNACK KEY workers FAIL IDS 1 1-0
			XNACK KEY workers FATAL IDS 1 2-0
			until XLEN DEAD => 1
			XGROUP CREATE KEY tenants 0 FAIR tenant KEY-PENDING 2 MAX-PENDING 10 RATE 50/1h
			XGROUP CFGSET KEY tenants ACK-TIMEOUT 1h
			XREADGROUP GROUP tenants ann STREAMS KEY > => KEY,1-0,[^-]*,2-0,[^-]*
			XGROUP CREATE KEY valued 3-0
			XGROUP CFGSET KEY valued ACK-TIMEOUT 1h FILTER int(f.amount)>6
			XREADGROUP GROUP valued ann STREAMS KEY > => KEY,[-\d]+,kind,refund,amount,7
			XGROUP CFGSET KEY valued PAUSED YES
			XFENCE KEY 7
			PEXPIRE KEY 36000000`,
		shows: `TTL KEY => 3\d{4}
			XADD KEY FENCE 7 IDMP till 18 DELAY 1h * task remind => @\d+-2
			XREADGROUP GROUP workers bob COUNT 1 STREAMS KEY > => KEY,[-\d]+,kind,paid,amount,2.50`,
		works: `XGROUP CFGSET KEY valued PAUSED NO FILTER double(f.amount)>2.0
			until XREADGROUP GROUP valued bob COUNT 1 STREAMS KEY > => KEY,[-\d]+,kind,paid,amount,2.50
			XADD KEY FENCE 7 DELAY 1h * task next => @\d+-4
			XADD KEY FENCE 7 * item milk
			until XRANGE KEY - 3-0 => 1-0,[^-]*,3-0,[^-]*`,
	},
	{
		// The tags a and b are in different halves of the slots.
		name: "transaction",
		before: `MULTI
			XADD KEY 4-0 order 17
			XADD {a}invoices 1-0 order 17
			XADD {b}parcels 1-0 order 17
			EXEC => 4-0,1-0,1-0`,
		shows: `XRANGE KEY 4-0 + => 4-0,order,17
			XRANGE {a}invoices - + => 1-0,order,17
			XRANGE {b}parcels - + => 1-0,order,17`,
		works: `MULTI
			XDEL KEY 4-0
			XADD {a}invoices 2-0 order 18
			XADD {b}parcels 2-0 order 18
			EXEC => 1,2-0,2-0`,
	},
}

// key returns the name of the feature's stream before the move. All names of a feature are in one slot.
func (f feature) key() string { return "{" + f.name + "}" }

// run runs a script on the feature's stream with the name key, up to the first reply that does not fit.
func (f feature) run(t *testing.T, c *admin.Conn, key, script string) error {
	t.Helper()
	return cluster.Play(t, c, key, f.key()+":dead", script)
}

// A loss is state that a move does not carry. It is allowed if the user is told.
type loss struct {
	page, manual string // a page below docs/, and its words about the loss
	tool         string // the words in the output of the move's tool; empty for a move by a command, which has only its reply
}

func (l loss) check(t *testing.T, said string) {
	t.Helper()
	page, err := os.ReadFile(filepath.Join("..", "..", "..", "docs", l.page))
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(strings.Join(strings.Fields(string(page)), " "), l.manual) {
		t.Errorf("%s does not say %q", l.page, l.manual)
	}
	if said != "" && l != lostScripts && (l.tool == "" || !strings.Contains(said, l.tool)) {
		t.Errorf("the tool does not say %q:\n%s", l.tool, said)
	}
}

// TestFeaturesAgainstMoves checks that a stream behaves the same after each move, or that the manual and the tool name the difference.
func TestFeaturesAgainstMoves(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	for _, m := range moves {
		t.Run(m.name, func(t *testing.T) {
			t.Parallel()
			m.checkOn(t, m.startSource(t), m.features())
		})
	}
}

// TestColdFeaturesAgainstMoves is TestFeaturesAgainstMoves with all entries of the other features in the bucket.
func TestColdFeaturesAgainstMoves(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	for _, m := range moves {
		if m.refusesCold || m.large {
			continue
		}
		t.Run(m.name, func(t *testing.T) {
			t.Parallel()
			source := m.startSource(t)
			m.checkOn(t, source, chillFeatures(t, source.Nodes[0]))
		})
	}
}

// staysLocal reports whether the feature cannot have all its entries in the bucket. Compaction and expiry refuse a local limit.
// A policy trims only whole cold blocks, so its replies differ.
func (f feature) staysLocal() bool {
	return slices.Contains([]string{"compaction", "expiry", "policy", "pattern", "everything"}, f.name)
}

// sideKeys are the streams that features have beside their own.
var sideKeys = []string{"{a}invoices", "{b}parcels", "{letters}:dead", "{partitioned-queue}:dead"}

// chillFeatures moves all entries of the features that have none in the bucket there, and returns these features.
func chillFeatures(t *testing.T, n *cluster.Node) []feature {
	rows := slices.DeleteFunc(slices.Clone(features), func(f feature) bool { return f.cold || f.staysLocal() })
	keys := slices.Clone(sideKeys)
	for i, f := range rows {
		rows[i].cold = true
		keys = append(keys, f.key())
	}
	for _, key := range keys {
		cluster.WantReply(t, n, "XCFGSET "+key+" LOCAL-MAXAGE 1s", "OK")
	}
	for _, key := range keys {
		cluster.MustPlay(t, n, key, `until XINFO STREAM KEY POLICY => .*,local-bytes,0,cold-bytes,[1-9].*`)
	}
	return rows
}

// largeEntries is a number of entries with BIG that no RESTORE takes.
const largeEntries = 12

// features returns the features that m is tried on.
func (m move) features() []feature {
	return slices.DeleteFunc(slices.Clone(features), func(f feature) bool { return m.large && f.name != "everything" })
}

// startSource starts a cluster that has the streams of m's features, and a directory as its bucket.
func (m move) startSource(t *testing.T) *cluster.Cluster {
	args := append([]string{"--ballast=0", "--tier=" + t.TempDir()}, m.args...)
	source := cluster.Start(t, cluster.Options{Nodes: 1, Shards: cmp.Or(m.shards, 2), Args: args})
	if m.prepare != nil {
		m.prepare(t, source)
	}
	c := cluster.AdminConn(t, source.Nodes[0])
	cluster.MustDo(t, c, "CONFIG", "SET", "stream-policies", featurePolicies)
	for _, f := range m.features() {
		if err := errors.Join(f.run(t, c, f.key(), f.base().before), f.run(t, c, f.key(), f.before)); err != nil {
			t.Fatal(err)
		}
		for i := 0; m.large && i < largeEntries; i++ {
			cluster.MustDo(t, c, "XADD", f.key(), "FENCE", "7", "*", "kind", "new", "tenant", fmt.Sprint(i), "amount", "0", "v", cluster.BigValue)
		}
	}
	return source
}

// checkOn moves the streams of source, and checks those of some features.
func (m move) checkOn(t *testing.T, source *cluster.Cluster, rows []feature) {
	before := make([]sight, len(rows))
	for i, f := range rows {
		before[i] = sightOf(t, source.Nodes[0], f.key())
	}
	target, said := m.move(t, source)
	for i, f := range rows {
		t.Run(f.name, func(t *testing.T) { f.check(t, target, m, before[i], said) })
	}
}

// check examines the feature's stream after a move, whose tools have said something.
func (f feature) check(t *testing.T, target *cluster.Node, m move, before sight, said string) {
	c, key := cluster.AdminConn(t, target), f.key()
	defer c.Close()
	if !f.partitioned && (!f.cold || !m.refusesCold) {
		key += m.suffix
	}
	l, lost := m.loses[f.name]
	excused := slices.Clone(m.differs)
	if f.cold {
		excused = append(excused, coldLag)
	}
	if found := before.differences(sightOf(t, target, key), excused...); !lost && len(found) > 0 {
		t.Errorf("the stream has changed:\n%s", strings.Join(found, "\n"))
	}
	if err := f.run(t, c, key, f.base().shows); err != nil {
		t.Fatal(err)
	}
	err := f.run(t, c, key, f.shows)
	switch {
	case lost && err == nil:
		t.Fatal("the state has arrived: take its loss out of the table and the manual")
	case lost:
		l.check(t, said)
		err = f.run(t, c, key, f.remains)
	case err == nil:
		err = errors.Join(f.run(t, c, key, cmp.Or(f.instead, f.base().works)), f.run(t, c, key, f.works))
	}
	if err != nil {
		t.Error(err)
	}
}

// TestFeatureHolesHasHoles checks that the moves meet blocks with holes, which no command shows.
func TestFeatureHolesHasHoles(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	f, source := features[slices.IndexFunc(features, func(f feature) bool { return f.name == "holes" })], cluster.StartSingle(t)
	n := source.Nodes[0]
	if err := f.run(t, cluster.AdminConn(t, n), f.key(), f.before); err != nil {
		t.Fatal(err)
	}
	source.Terminate(n)
	state := cluster.MustExec(t, 0, "dump", "--data", n.Dir, "--part", "state")
	for _, record := range []string{`block .* 3-0`, `holes .* 3-0.*\[3\]`, `block .* 8-0`, `holes .* 8-0.*\[0 2 4\]`} {
		if !regexp.MustCompile(record).MatchString(state) {
			t.Errorf("the state has no record %s:\n%s", record, state)
		}
	}
}
