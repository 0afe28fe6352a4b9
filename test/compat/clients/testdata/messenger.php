<?php
// A queue of Symfony Messenger with its Redis transport: messenger.php KEY ADDR...
//
// Two workers process 1,000 messages: some are delayed, some fail at first and are retried, and
// some were read by a consumer that never came back. Messenger keeps delayed messages in a
// sorted set. It moves them to the stream in two steps, so that a message is lost if its worker
// ends in between, with any server. Therefore no message is due while the first node is killed.
//
// Says "kill" when the first node is to be killed, and goes on when it reads a line. The workers
// are processes of this file as well, until their standard input ends.
require 'Symfony/Component/Messenger/autoload.php';
require 'Symfony/Component/EventDispatcher/autoload.php';

use Psr\Container\ContainerInterface;
use Symfony\Component\EventDispatcher\EventDispatcher;
use Symfony\Component\Messenger\Bridge\Redis\Transport\Connection;
use Symfony\Component\Messenger\Bridge\Redis\Transport\RedisTransport;
use Symfony\Component\Messenger\Envelope;
use Symfony\Component\Messenger\Event\WorkerRunningEvent;
use Symfony\Component\Messenger\EventListener\SendFailedMessageForRetryListener;
use Symfony\Component\Messenger\MessageBus;
use Symfony\Component\Messenger\Middleware\MiddlewareInterface;
use Symfony\Component\Messenger\Middleware\StackInterface;
use Symfony\Component\Messenger\Retry\MultiplierRetryStrategy;
use Symfony\Component\Messenger\Stamp\DelayStamp;
use Symfony\Component\Messenger\Stamp\RedeliveryStamp;
use Symfony\Component\Messenger\Worker;

const PATIENCE = 120;        // seconds
const PAUSE = 50_000;        // microseconds
const HOUR = 3_600_000;      // milliseconds

[, $key] = $argv;
$addrs = array_slice($argv, 2);

final class Job
{
    public function __construct(public string $name) {}
}

// connect returns a connection to the first node that takes one.
function connect(): Redis
{
    global $addrs;
    foreach ($addrs as $addr) {
        [$host, $port] = explode(':', $addr);
        $redis = new Redis();
        try {
            if (@$redis->connect($host, (int)$port, 2)) {
                return $redis;
            }
        } catch (RedisException) {
        }
    }
    throw new RedisException('no node takes a connection');
}

// transport returns Messenger's transport: to one node, or with phpredis's RedisCluster to all.
function transport(string $consumer, bool $cluster): RedisTransport
{
    global $key, $addrs;
    $options = [
        'stream' => $key, 'group' => 'workers', 'consumer' => $consumer, 'delete_after_ack' => true,
        'redeliver_timeout' => 3, 'claim_interval' => 500, // seconds, milliseconds
    ];
    if ($cluster) {
        return new RedisTransport(Connection::fromDsn(implode(',', array_map(fn($a) => "redis://$a", $addrs)), $options));
    }
    $node = connect();
    return new RedisTransport(Connection::fromDsn("redis://{$node->getHost()}:{$node->getPort()}", $options));
}

// work processes messages and prints their names until standard input ends. After an error it
// starts again, as a supervisor would start the process again.
function work(string $consumer, bool $cluster): void
{
    $handler = new class implements MiddlewareInterface {
        public function handle(Envelope $envelope, StackInterface $stack): Envelope
        {
            $name = $envelope->getMessage()->name;
            if (str_starts_with($name, 'fails') && $envelope->last(RedeliveryStamp::class) === null) {
                throw new RuntimeException("$name fails at first");
            }
            echo "$name\n";
            return $envelope;
        }
    };
    stream_set_blocking(STDIN, false);
    $ended = fn() => fgets(STDIN) === false && feof(STDIN);
    while (!$ended()) {
        try {
            $transport = transport($consumer, $cluster);
            $events = new EventDispatcher();
            $events->addListener(WorkerRunningEvent::class, fn($e) => $ended() && $e->getWorker()->stop());
            $events->addSubscriber(new SendFailedMessageForRetryListener(only($transport), only(new MultiplierRetryStrategy(3, 100))));
            (new Worker(['queue' => $transport], new MessageBus([$handler]), $events))->run(['sleep' => 10_000]);
        } catch (Exception $e) {
            fprintf(STDERR, "%s: %s: %s\n", $consumer, $e::class, $e->getMessage());
            usleep(PAUSE);
        }
    }
}

// only returns a container that has the same service under each name.
function only(object $service): ContainerInterface
{
    return new class($service) implements ContainerInterface {
        public function __construct(private object $service) {}
        public function get(string $id): object { return $this->service; }
        public function has(string $id): bool { return true; }
    };
}

if (getenv('WORKER') !== false) {
    work(getenv('WORKER'), getenv('WORKER') === 'clustered');
    exit;
}

// must repeats a step until it succeeds.
function must(callable $step): mixed
{
    for ($end = time() + PATIENCE; ; usleep(PAUSE)) {
        try {
            return $step();
        } catch (Exception $e) {
            if (time() > $end) {
                throw $e;
            }
        }
    }
}

$sent = [];

function send(string $kind, int $count, int $delayMS = 0): void
{
    global $sent;
    static $transport = null;
    for ($i = 0; $i < $count; $i++) {
        $name = "$kind-$i";
        must(function () use (&$transport, $name, $delayMS) {
            try {
                $transport ??= transport('producer', false);
                $transport->send(new Envelope(new Job($name), $delayMS ? [new DelayStamp($delayMS)] : []));
            } catch (Exception $e) {
                $transport = null;
                throw $e;
            }
        });
        $sent[] = $name;
    }
}

// raw sends one command. phpredis answers false for an error reply.
function raw(string ...$command): mixed
{
    return must(function () use ($command) {
        $redis = connect();
        $reply = $redis->rawCommand(...$command);
        if ($redis->getLastError() !== null) {
            throw new RuntimeException($redis->getLastError());
        }
        return $reply;
    });
}

$log = tempnam(sys_get_temp_dir(), 'messenger');
register_shutdown_function(fn() => unlink($log));

// settle waits until each message that was sent is processed, except those that are not due.
function settle(int $notDue): void
{
    global $key, $sent, $log;
    for ($end = time() + PATIENCE; ; usleep(PAUSE)) {
        $missing = array_diff($sent, file($log, FILE_IGNORE_NEW_LINES));
        $pending = raw('XPENDING', $key, 'workers')[0];
        $delayed = raw('ZCARD', "{$key}__queue");
        if (count($missing) === $notDue && $pending === 0 && $delayed === $notDue) {
            return;
        }
        if (time() > $end) {
            throw new LogicException("$pending pending, $delayed delayed, never processed: " . implode(', ', $missing));
        }
    }
}

send('abandoned', 5);
$quitter = transport('quitter', false);
for ($i = 0; $i < 5; $i++) {
    $quitter->get();
}

$workers = [];
foreach (['plain', 'clustered'] as $name) {
    $workers[] = proc_open(array_merge([PHP_BINARY, __FILE__, $key], $addrs),
        [['pipe', 'r'], ['file', $log, 'a']], $pipes[$name], null, ['WORKER' => $name] + getenv());
}
send('delayed', 45, 300);
send('fails', 50);
send('first', 300);
settle(0);

send('later', 100, HOUR);
send('second', 300);
echo "kill\n";
fgets(STDIN);
send('third', 200);
settle(100);

// An hour has passed. One command makes all messages due. While only some are due, a worker may
// pop one of the others, and put it back with its old time after ZADD XX has missed it.
$now = (string)(int)(microtime(true) * 1000);
$due = [];
foreach (raw('ZRANGE', "{$key}__queue", '0', '-1') as $message) {
    array_push($due, $now, $message);
}
raw('ZADD', "{$key}__queue", 'XX', ...$due);
settle(0);
foreach (['plain', 'clustered'] as $name) {
    fclose($pipes[$name][0]);
}
foreach ($workers as $worker) {
    if (proc_close($worker) !== 0) {
        throw new LogicException('a worker failed');
    }
}
echo "done\n";
