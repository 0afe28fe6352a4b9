package main

// subject is one use of a key, such as the list of the waiting jobs, with the commands that -commands measures on it.
// Its elements are numbered, and leave in the order in which they came. See elements for the placeholders in its commands.
type subject struct {
	key    string
	setup  []string // run once, in an empty database
	fill   []string // add a range of elements
	drain  []string // remove a range of the oldest elements
	length string   // must answer the same before and after each row; empty if the length varies
	rows   []commandRow
}

// commandRow is a command, together with those that keep the size of its key constant.
type commandRow struct {
	key string
	// perJob names the frameworks that send the commands for each job, or for each job with some option. It is empty if none does.
	perJob string
	// lines are the commands. If they have <new>, they add that element and remove the oldest one.
	lines []string
}

func sentBy(frameworks, key string, lines ...string) commandRow {
	return commandRow{key: key, perJob: frameworks, lines: lines}
}

// notPerJob marks a row that frameworks send at intervals or on request, if at all.
const notPerJob = ""

// subjects has a read in a script wherever the framework does, because Millrace runs a script in a record of the Raft log and a plain read on a view.
// Writes take the same path with and without a script, except for LINSERT and the removal of a range. Frameworks that use the opposite ends of a list share a row.
var subjects = []subject{
	{
		key: "waiting", fill: []string{"LPUSH k ... j<n>"}, drain: []string{"RPOP k <count>"}, length: "LLEN k",
		rows: []commandRow{
			// Millrace finishes a blocking pop before the next command of a pipeline, so each takes a record of its own.
			sentBy("Sidekiq, Celery, RQ", "brpop", "LPUSH k j<new>", "BRPOP k 1"),
			sentBy("Laravel, Dramatiq", "rpop", "LPUSH k j<new>", "RPOP k"),
			sentBy("BullMQ, asynq", "rpoplpush", "LPUSH k j<new>", "RPOPLPUSH k active", "RPOP active"),
			sentBy("BullMQ", "llen", "script LLEN k"),
			sentBy("Bull with priorities", "lindex", "script LINDEX k <half>"),
			// This measures the search only, because each LINSERT fills the gap that the last LREM has left.
			sentBy("Bull with priorities", "linsert", "script LINSERT k BEFORE j<mid> urgent", "LREM k 1 urgent"),
		},
	}, {
		// One slow job stays at the end, so that the finished ones leave a gap in front of it.
		key: "running", setup: []string{"LPUSH k slow"}, fill: []string{"LPUSH k ... j<n>"}, drain: []string{"LREM k -1 j<n>"}, length: "LLEN k",
		rows: []commandRow{
			sentBy("BullMQ", "lrem-oldest", "LPUSH k j<new>", "LREM k -1 j<old>"),
			sentBy("BullMQ", "lrem-newest", "LPUSH k quick", "LREM k -1 quick"),
			sentBy("asynq", "lrem-all", "LPUSH k j<new>", "LREM k 0 j<old>"),
		},
	}, {
		key: "prioritized", fill: []string{"ZADD k ... <n> j<n>"}, drain: []string{"ZPOPMIN k <count>"}, length: "ZCARD k",
		rows: []commandRow{
			sentBy("BullMQ with priorities, Symfony with delays", "zpopmin", "ZADD k <new> j<new>", "ZPOPMIN k"),
			// The urgent member sorts before all members that were ever popped.
			sentBy("BullMQ with priorities", "zpopmin-mixed", "ZADD k 0.<new> u<new>", "ZPOPMIN k", "ZADD k <new> j<new>", "ZPOPMIN k"),
			sentBy("BullMQ", "zcard", "script ZCARD k"),
			sentBy("Bull with priorities", "zcount-half", "script ZCOUNT k 0 <mid>"),
			sentBy(notPerJob, "zrank", "ZRANK k j<mid>"),
		},
	}, {
		// The scores are times: those at which delayed jobs fall due, or at which kept jobs have ended.
		key: "timed", fill: []string{"ZADD k ... <n> j<n>"}, drain: []string{"ZREM k ... j<n>"}, length: "ZCARD k",
		rows: []commandRow{
			sentBy("BullMQ, Laravel", "none-due", "script ZRANGEBYSCORE k 0 (<old> LIMIT 0 1000"),
			sentBy("Symfony", "zcount-due", "ZCOUNT k 0 <old>"),
			sentBy("BullMQ, Sidekiq and asynq with delays", "one-due", "ZADD k <new> j<new>", "script ZRANGEBYSCORE k -inf <old> LIMIT 0 100", "ZREM k j<old>"),
			sentBy("BullMQ", "next-due", "script ZRANGE k 0 0 WITHSCORES"),
			sentBy("BullMQ with delays", "same-time", "script ZREVRANGEBYSCORE k <any> <any> WITHSCORES LIMIT 0 1"),
			sentBy("BullMQ keeping jobs, Laravel with delays", "keep-count", "ZADD k <new> j<new>", "script ZREVRANGE k <size> -1", "script ZREMRANGEBYRANK k 0 0"),
			sentBy("BullMQ keeping jobs", "keep-age", "ZADD k <new> j<new>", "script ZREVRANGEBYSCORE k <old> -inf", "script ZREMRANGEBYSCORE k -inf <old>"),
		},
	}, {
		// The deadlines of running jobs. Again, one slow job stays.
		key: "deadlines", setup: []string{"ZADD k 1 slow"}, fill: []string{"ZADD k ... <n> j<n>"}, drain: []string{"ZREM k ... j<n>"}, length: "ZCARD k",
		rows: []commandRow{
			sentBy(notPerJob, "oldest-ten", "ZRANGEBYSCORE k -inf +inf LIMIT 0 10"),
			sentBy("Celery, RQ, asynq, Laravel", "zrem", "ZADD k <new> j<new>", "ZREM k j<old>"),
			sentBy("Laravel", "none-late", "script ZRANGEBYSCORE k -inf 0"),
		},
	}, {
		key: "messages", fill: []string{"HSET k ... j<n> message"}, drain: []string{"HDEL k ... j<n>"}, length: "HLEN k",
		rows: []commandRow{
			sentBy(notPerJob, "hgetall-many", "HGETALL k"),
			sentBy("Celery, Dramatiq", "hdel", "HSET k j<new> message", "HDEL k j<old>"),
			sentBy("Dramatiq", "hmget", "script HMGET k j<any>"),
		},
	}, {
		key: "fetched", fill: []string{"SADD k ... j<n>"}, drain: []string{"SREM k ... j<n>"}, length: "SCARD k",
		rows: []commandRow{
			sentBy(notPerJob, "smembers", "SMEMBERS k"),
			sentBy("Dramatiq, BullMQ", "srem", "SADD k j<new>", "SREM k j<old>"),
			sentBy("Sidekiq, RQ, asynq", "sadd-again", "SADD k j<any>"),
		},
	}, {
		key: "pool", fill: []string{"SADD k ... j<n>"}, drain: []string{"SPOP k <count>"}, length: "SCARD k",
		rows: []commandRow{
			sentBy(notPerJob, "spop", "SADD k j<new>", "SPOP k"),
		},
	}, {
		key: "events", fill: []string{addEntries}, drain: []string{"XTRIM k MAXLEN <size>"},
		rows: []commandRow{
			sentBy("BullMQ", "xadd-capped", "XADD k MAXLEN ~ <size> <new>-0 message m"),
			sentBy("BullMQ", "xtrim", addEntry, "XTRIM k MAXLEN ~ <size>"),
			sentBy(notPerJob, "xadd-minid", "XADD k MINID ~ <old>-1 <new>-0 message m"),
		},
	}, {
		// Each entry has left with a trim of its own, as under an exact cap.
		key: "capped", setup: []string{createGroup}, fill: []string{addEntries}, drain: []string{"XTRIM k MINID <n>-1"}, length: "XLEN k",
		rows: append(entryRows("capped"),
			sentBy(notPerJob, "capped-maxlen", "XADD k MAXLEN <size> <new>-0 message m"),
			sentBy(notPerJob, "capped-minid", "XADD k MINID <old>-1 <new>-0 message m"),
		),
	}, {
		key: "group", setup: []string{createGroup}, fill: []string{addEntries}, drain: []string{readEntries, ackEntries, deleteEntries}, length: "XLEN k",
		rows: append(entryRows("group"), sentBy("Symfony", "xreadgroup", addEntry, readEntry, ackEntry, deleteEntry)),
	}, {
		// The same queue behind one entry that was acknowledged, but never deleted.
		key: "undeleted", setup: []string{createGroup, addOldEntry, readEntry, "XACK k g 1-0"},
		fill: []string{addEntries}, drain: []string{readEntries, ackEntries, deleteEntries}, length: "XLEN k",
		rows: append(entryRows("undeleted"), sentBy("Symfony", "undeleted-job", addEntry, readEntry, ackEntry, deleteEntry)),
	}, {
		// The elements are pending entries.
		key: "pending", setup: []string{createGroup},
		fill: []string{addEntries, readEntries}, drain: []string{ackEntries, deleteEntries}, length: "XLEN k",
		rows: pendingRows("pending"),
	}, {
		// The same behind one entry that stays pending.
		key: "stuck", setup: []string{createGroup, addOldEntry, readEntry},
		fill: []string{addEntries, readEntries}, drain: []string{ackEntries, deleteEntries}, length: "XLEN k",
		rows: pendingRows("stuck"),
	}, {
		// The elements are whole streams.
		key: "streams", fill: []string{"XADD s<n> * message m"}, drain: []string{"DEL ... s<n>"}, length: "DBSIZE",
		rows: []commandRow{
			sentBy(notPerJob, "streams-xread", "XREAD STREAMS s<any> 0"),
			sentBy(notPerJob, "streams-del", "XADD s<new> * message m", "EXPIRE s<new> 86400", "DEL s<old>"),
		},
	}, {
		// Each job is a key of its own, so the database grows.
		key: "keys", setup: []string{"SET id 0"}, fill: []string{"HSET j<n> data d"}, drain: []string{"DEL ... j<n>"}, length: "DBSIZE",
		rows: []commandRow{
			sentBy("BullMQ, asynq, RQ", "del", "HSET j<new> data d", "DEL j<old>"),
			sentBy("BullMQ, asynq", "exists", "script EXISTS j<any>"),
			sentBy("RQ, BullMQ", "hgetall", "HGETALL j<any>"),
			sentBy("BullMQ, RQ", "hincrby", "HINCRBY j<any> attempts 1"),
			sentBy("RQ", "expire", "EXPIRE j<any> 86400"),
			sentBy("BullMQ, Celery", "set", "SET lock<any> token PX 30000", "script GET lock<any>", "DEL lock<any>"),
			sentBy("BullMQ, asynq", "incr", "INCR id"),
		},
	},
}

// The subjects of streams share these lines. Those in the plural fill or drain a range of elements.
const (
	createGroup = "XGROUP CREATE k g 0 MKSTREAM"
	addOldEntry = "XADD k 1-0 message old"

	addEntry    = "XADD k <new>-0 message m"
	readEntry   = "XREADGROUP GROUP g c COUNT 1 STREAMS k >"
	ackEntry    = "XACK k g <old>-0"
	deleteEntry = "XDEL k <old>-0"

	addEntries    = "XADD k <n>-0 message m"
	readEntries   = "XREADGROUP GROUP g c COUNT <count> STREAMS k >"
	ackEntries    = "XACK k g ... <n>-0"
	deleteEntries = "XDEL k ... <n>-0"
)

// entryRows returns rows that read a stream and leave it as it is. Their keys begin with that of the subject.
func entryRows(key string) []commandRow {
	return []commandRow{
		sentBy(notPerJob, key+"-xlen", "XLEN k"),
		sentBy(notPerJob, key+"-xrange", "XRANGE k - + COUNT 10"),
		sentBy(notPerJob, key+"-xrevrange", "XREVRANGE k + - COUNT 10"),
		// A reader that pages backwards runs into the removed entries on its last page.
		sentBy(notPerJob, key+"-last-page", "XREVRANGE k <old>-0 - COUNT 10"),
		sentBy(notPerJob, key+"-xread", "XREAD COUNT 10 STREAMS k 0"),
		sentBy(notPerJob, key+"-xinfo", "XINFO STREAM k"),
		sentBy(notPerJob, key+"-groups", "XINFO GROUPS k"),
		sentBy(notPerJob, key+"-trim-none", "XTRIM k MINID 1"),
	}
}

// pendingRows returns the rows about the pending entries of a group. No entry has been idle for the day that some of them ask for.
func pendingRows(key string) []commandRow {
	return []commandRow{
		sentBy(notPerJob, key+"-summary", "XPENDING k g"),
		sentBy(notPerJob, key+"-xpending", "XPENDING k g - + 10"),
		sentBy(notPerJob, key+"-own", "XPENDING k g - + 10 c"),
		sentBy(notPerJob, key+"-idle", "XPENDING k g IDLE 86400000 - + 10"),
		sentBy(notPerJob, key+"-consumers", "XINFO CONSUMERS k g"),
		sentBy(notPerJob, key+"-full", "XINFO STREAM k FULL"),
		// COUNT 1 looks at ten entries, which the smallest key has too.
		sentBy(notPerJob, key+"-xautoclaim", "XAUTOCLAIM k g c 86400000 0-0 COUNT 1"),
		sentBy(notPerJob, key+"-history", "XREADGROUP GROUP g c COUNT 10 STREAMS k 0"),
		sentBy(notPerJob, key+"-xclaim", "XCLAIM k g c 0 <any>-0"),
		sentBy("Symfony", key+"-job", addEntry, readEntry, ackEntry, deleteEntry),
	}
}
