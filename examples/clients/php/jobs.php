<?php
// A producer and a worker with phpredis that outlast the loss of a node.
// docs/how-to/applications.md explains the program.
declare(strict_types=1);

/** An error reply that a repetition would get again. */
final class Refused extends RuntimeException {}

final class Queue
{
    private const GROUP = 'workers';
    private const CLAIM_AFTER_MS = 5000; // must be longer than the work on one batch
    private const PATIENCE_S = 60; // must be shorter than the 100 s for which a stream knows an IDMP token
    // The errors that say "not done", and INDOUBT, which says "unknown".
    private const PASSING = '/^(CLUSTERDOWN|TRYAGAIN|OVERLOADED|NOSPACE|INDOUBT) /';

    public bool $stopping = false;
    private ?Redis $redis = null;

    /** @param string[] $nodes addresses; the first is in use */
    public function __construct(private array $nodes, private string $stream) {}

    /** Calls $send once. The library throws some error replies, and returns false for others. */
    private function attempt(callable $send): mixed
    {
        if ($this->redis === null) {
            $url = parse_url("tcp://{$this->nodes[0]}");
            $this->redis = new Redis();
            $this->redis->connect($url['host'], $url['port'], 2.0, null, 0, 20.0);
            $this->redis->setOption(Redis::OPT_MAX_RETRIES, 0); // it would dial the same node again
            if (getenv('REDISCLI_AUTH') !== false) {
                $this->redis->auth(getenv('REDISCLI_AUTH'));
            }
        }
        $this->redis->clearLastError();
        $reply = $send($this->redis);
        return $reply !== false ? $reply : throw new RedisException($this->redis->getLastError() ?? 'no reply');
    }

    /** Calls $send with one node after the other until one answers. The command must be harmless if it is done twice. */
    private function repeat(callable $send): mixed
    {
        for ($deadline = time() + self::PATIENCE_S; ; usleep(200_000)) {
            try {
                return $this->attempt($send);
            } catch (RedisException $e) {
                // An error reply begins with a word in capitals; the text of a broken connection does not.
                $text = $e->getMessage();
                if ((preg_match('/^[A-Z]+ /', $text) && !preg_match(self::PASSING, $text)) || time() > $deadline) {
                    throw new Refused($text);
                }
                fwrite(STDERR, "repeating after: $text\n");
                $this->redis = null;
                $this->nodes[] = array_shift($this->nodes);
            }
        }
    }

    /** Adds the jobs 1 to $count. With IDMP, the server adds a repeated job only once. */
    public function produce(int $count): void
    {
        $producer = bin2hex(random_bytes(16));
        for ($n = 0; $n < $count && !$this->stopping;) {
            $n++;
            $this->repeat(fn (Redis $r) => $r->rawCommand('XADD', $this->stream, 'IDMP', $producer, $n, '*', 'job', $n));
        }
        echo "produced $n\n";
    }

    /** Takes abandoned jobs and new ones in turn. After a signal it finishes the jobs that it holds. */
    public function work(string $name): void
    {
        try {
            $this->repeat(fn (Redis $r) => $r->xGroup('CREATE', $this->stream, self::GROUP, '0', true));
        } catch (Refused $e) {
            str_starts_with($e->getMessage(), 'BUSYGROUP') || throw $e;
        }
        $cursor = '0-0';
        while (!$this->stopping) {
            [$cursor, $claimed] = $this->repeat(fn (Redis $r) =>
                $r->rawCommand('XAUTOCLAIM', $this->stream, self::GROUP, $name, self::CLAIM_AFTER_MS, $cursor, 'COUNT', 16));
            $jobs = [];
            foreach ($claimed as [$id, $words]) { // a raw reply has names and values in turn
                $jobs[$id] = array_column(array_chunk($words, 2), 1, 0);
            }
            $read = $this->repeat(fn (Redis $r) => $r->xReadGroup(self::GROUP, $name, [$this->stream => '>'], 16, 1000));
            foreach ($jobs + ($read[$this->stream] ?? []) as $id => $fields) {
                echo "job {$fields['job']}\n"; // the work; it comes before XACK, so that a crash loses no job
                $this->repeat(fn (Redis $r) => $r->xAck($this->stream, self::GROUP, [$id]));
            }
        }
    }
}

if ($argc !== 5 || !in_array($argv[3], ['produce', 'work'], true)) {
    fwrite(STDERR, "usage: jobs.php HOST:PORT,... STREAM produce COUNT | work NAME\n");
    exit(1);
}
$queue = new Queue(explode(',', $argv[1]), $argv[2]);
pcntl_async_signals(true);
foreach ([SIGTERM, SIGINT] as $signal) {
    pcntl_signal($signal, fn () => $queue->stopping = true);
}
try {
    $argv[3] === 'produce' ? $queue->produce((int) $argv[4]) : $queue->work($argv[4]);
} catch (Refused $e) {
    fwrite(STDERR, $e->getMessage() . "\n");
    exit(1);
}
