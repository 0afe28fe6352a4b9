-- Finishes a worker's job and takes the next one. It returns that job's ID and hash, or an empty array if it takes none.
-- KEYS: the settings, the wait list, the active list, the marker, the events, the stalled jobs, the delayed jobs, the rate limiter.
-- ARGV: the prefix of the queue's keys, the time in ms, the worker's options in MessagePack,
-- the ID of the finished job or '', and 'take' or 'stop'.
local settings, wait, active, marker, events, stalled, delayed, limiter = unpack(KEYS)
local prefix, now, worker, finished = ARGV[1], ARGV[2], cmsgpack.unpack(ARGV[3]), ARGV[4]

-- finish removes a job. It returns a text if the worker has no right to do so.
local function finish(id)
	local job = prefix .. id
	if redis.call('EXISTS', job) == 0 then
		return 'has no hash'
	end
	if redis.call('SCARD', job .. ':children') > 0 then
		return 'waits for its children'
	end
	if redis.call('GET', job .. ':lock') ~= worker.token then
		return 'is not locked by this worker'
	end
	redis.call('DEL', job .. ':lock')
	redis.call('SREM', stalled, id)
	local links = redis.call('HMGET', job, 'parent', 'unique')
	if links[1] or links[2] then
		return 'has fields that nobody wrote'
	end
	if redis.call('LREM', active, -1, id) ~= 1 then
		return 'is not active'
	end
	redis.call('XTRIM', events, 'MAXLEN', '~', redis.call('HGET', settings, 'events'))
	redis.call('HINCRBY', job, 'finishes', 1)
	redis.call('DEL', job, job .. ':log', job .. ':children', job .. ':results', job .. ':failures')
	redis.call('XADD', events, '*', 'event', 'completed', 'job', id, 'result', 'null', 'from', 'active')
end

-- mayTake looks for all that would come before a waiting job. This load never has any of it.
local function mayTake()
	local limits = redis.call('HMGET', settings, 'paused', 'concurrency')
	local due = redis.call('ZRANGEBYSCORE', delayed, 0, now, 'LIMIT', 0, 1000)
	return not (limits[1] or limits[2] or due[1] or redis.call('GET', limiter))
end

local function take()
	local id = redis.call('RPOPLPUSH', wait, active)
	if not id then
		return {}
	end
	local job = prefix .. id
	redis.call('SET', job .. ':lock', worker.token, 'PX', worker.lockMS)
	redis.call('XADD', events, '*', 'event', 'active', 'job', id, 'from', 'waiting')
	redis.call('HMSET', job, 'started', now)
	redis.call('HINCRBY', job, 'starts', 1)
	redis.call('ZADD', marker, 0, 'work')
	return {id, redis.call('HGETALL', job)}
end

local refusal = finished ~= '' and finish(finished)
if refusal then
	return redis.error_reply('ERR job ' .. finished .. ' ' .. refusal)
end
if ARGV[5] == 'take' and mayTake() then
	return take()
end
return {}
