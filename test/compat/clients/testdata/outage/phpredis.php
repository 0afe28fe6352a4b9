<?php
// A producer or a consumer with phpredis. outage_clients_test.go describes the arguments and the output.
const PAUSE = 200_000; // microseconds
const BLOCK = 10_000; // ms
[, $mode, $options, $role, $key] = $argv;
$addrs = array_slice($argv, 5);
$password = getenv('REDISCLI_AUTH');

// connectToMaster asks one Sentinel after the other, because RedisSentinel leaves that to the application.
function connectToMaster(array $addrs, string $password): Redis
{
    foreach ($addrs as $addr) {
        [$host, $port] = explode(':', $addr);
        try {
            $master = (new RedisSentinel($host, (int) $port, 0, null, 0, 0, $password))->getMasterAddrByName('mymaster');
        } catch (RedisException) {
            continue;
        }
        if ($master) {
            $client = new Redis();
            $client->connect($master[0], (int) $master[1]);
            $client->auth($password);
            return $client;
        }
    }
    throw new RedisException('no Sentinel names a master');
}

// checked throws the error replies for which phpredis returns false.
function checked(Redis|RedisCluster $client, string|array|int|bool|null $reply): string|array|int|bool|null
{
    return $reply === false ? throw new RedisException($client->getLastError() ?? 'no reply') : $reply;
}

$client = null;
for ($n = 0; ; $n++) {
    try {
        $client ??= $mode === 'cluster' ? new RedisCluster(null, $addrs, 0, 0, false, $password) : connectToMaster($addrs, $password);
        if ($role === 'produce') {
            checked($client, $client->xAdd($key, '*', ['v' => $n]));
            echo "$n\n";
            usleep(PAUSE);
            continue;
        }
        $streams = checked($client, $client->xReadGroup('workers', 'worker', [$key => '>'], 100, BLOCK));
        foreach ($streams[$key] ?? [] as $id => $fields) {
            echo $fields['v'], "\n";
            checked($client, $client->xAck($key, 'workers', [$id]));
        }
    } catch (RedisException | RedisClusterException $e) {
        echo 'error: ', $e->getMessage(), "\n";
        if ($mode === 'sentinel' || $options === 'tuned') {
            $client = null;
        }
        usleep(PAUSE);
    }
}
