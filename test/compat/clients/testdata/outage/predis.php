<?php
// A producer or a consumer with Predis. outage_clients_test.go describes the arguments and the output.
require 'Predis/autoload.php';

const PAUSE = 200_000; // microseconds
const BLOCK = 10_000; // ms
[, $mode, $options, $role, $key] = $argv;
$password = getenv('REDISCLI_AUTH');
$nodes = array_map(fn($addr) => "tcp://$addr?password=$password", array_slice($argv, 5));

function connect(string $mode, array $nodes, string $password): Predis\Client
{
    $common = ['parameters' => ['password' => $password]];
    if ($mode === 'cluster') {
        return new Predis\Client($nodes, ['cluster' => 'redis'] + $common);
    }
    // Predis 1 drops the password from the address of a Sentinel, but takes a connection as it is.
    $sentinels = array_map((new Predis\Connection\Factory())->create(...), $nodes);
    return new Predis\Client($sentinels, ['replication' => 'sentinel', 'service' => 'mymaster'] + $common);
}

// call sends a command for $key. Predis 1 knows no command of streams, so it cannot find the key by itself.
function call(Predis\Client $client, string $key, array $arguments): string|array|int|null
{
    $command = new Predis\Command\RawCommand($arguments);
    $command->setSlot((new Predis\Cluster\RedisStrategy())->getSlotByKey($key));
    return $client->executeCommand($command);
}

$client = connect($mode, $nodes, $password);
for ($n = 0; ; $n++) {
    try {
        if ($role === 'produce') {
            call($client, $key, ['XADD', $key, '*', 'v', $n]);
            echo "$n\n";
            usleep(PAUSE);
            continue;
        }
        $streams = call($client, $key, ['XREADGROUP', 'GROUP', 'workers', 'worker', 'BLOCK', BLOCK, 'STREAMS', $key, '>']);
        foreach ($streams[0][1] ?? [] as [$id, $fields]) {
            echo $fields[1], "\n";
            call($client, $key, ['XACK', $key, 'workers', $id]);
        }
    } catch (Predis\PredisException $e) {
        echo 'error: ', $e->getMessage(), "\n";
        if ($options === 'tuned') {
            $client = connect($mode, $nodes, $password);
        }
        usleep(PAUSE);
    }
}
