-- Adds a job to a queue, and returns its ID.
-- KEYS: the counter of IDs, the settings, the wait list, the active list, the marker, the events.
-- ARGV: the prefix of the queue's keys, the time in ms, the job's header and its options in MessagePack, its data.
local counter, settings, wait, active, marker, events = unpack(KEYS)
local prefix, now, data = ARGV[1], ARGV[2], ARGV[5]
local header, options = cmsgpack.unpack(ARGV[3]), cmsgpack.unpack(ARGV[4])

local id = tostring(redis.call('INCR', counter))
local keep = redis.call('HGET', settings, 'events')
redis.call('HMSET', prefix .. id, 'name', header.name, 'data', data, 'options', cjson.encode(options),
	'created', now, 'delay', options.delay or 0, 'priority', options.priority or 0)
redis.call('XADD', events, '*', 'event', 'added', 'job', id, 'name', header.name)

local limits = redis.call('HMGET', settings, 'paused', 'concurrency')
local held = limits[1] or limits[2] and redis.call('LLEN', active) >= tonumber(limits[2])
redis.call('LPUSH', wait, id)
if not held then
	redis.call('ZADD', marker, 0, 'work') -- an idle worker would wait for this member
end
redis.call('XADD', events, 'MAXLEN', '~', keep, '*', 'event', 'waiting', 'job', id)
return id
