<?php
// The application for Symfony Messenger, wired as FrameworkBundle does it. With the argument "work" it is the worker, and otherwise the producer.
require 'Symfony/Component/Messenger/autoload.php';
require 'Symfony/Component/EventDispatcher/autoload.php';
require 'Symfony/Contracts/Service/autoload.php';
require 'job.php';

use Symfony\Component\EventDispatcher\EventDispatcher;
use Symfony\Component\Messenger;
use Symfony\Component\Messenger\Bridge\Redis\Transport\{Connection, RedisTransport};
use Symfony\Contracts\Service\ServiceLocatorTrait;

class Work
{
    public function __construct(public string $number, public string $kind, public string $data)
    {
    }
}

function locator(object $service)
{
    return new class(['jobs' => fn () => $service]) implements Psr\Container\ContainerInterface {
        use ServiceLocatorTrait;
    };
}

// The path of a DSN names the stream, so the database is an option.
$url = parse_url(getenv('REDIS_URL'));
$transport = new RedisTransport(Connection::fromDsn("redis://$url[host]:$url[port]/messages?delete_after_ack=true&dbindex=" . substr($url['path'], 1)));
$bus = new Messenger\MessageBus([
    new Messenger\Middleware\SendMessageMiddleware(new Messenger\Transport\Sender\SendersLocator([Work::class => ['jobs']], locator($transport))),
    new Messenger\Middleware\HandleMessageMiddleware(new Messenger\Handler\HandlersLocator([
        Work::class => [fn (Work $job) => run($job->number, $job->kind, $job->data)],
    ])),
]);

if (($argv[1] ?? '') === 'work') {
    $events = new EventDispatcher();
    $events->addSubscriber(new Messenger\EventListener\SendFailedMessageForRetryListener(locator($transport), locator(new Messenger\Retry\MultiplierRetryStrategy())));
    (new Messenger\Worker(['jobs' => $transport], $bus, $events))->run(['sleep' => 100_000]);
    exit;
}
while ([$number, $kind, $delay] = fscanf(STDIN, '%s %s %d')) {
    try {
        $bus->dispatch(new Work($number, $kind, payload($number)), [new Messenger\Stamp\DelayStamp(1000 * $delay)]);
        echo "acked $number\n";
    } catch (Messenger\Exception\TransportException $e) {
        echo "refused $number ", json_encode($e->getMessage()), "\n";
    }
}
