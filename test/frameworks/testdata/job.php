<?php
// The job of the applications in PHP.

function payload(string $number): string
{
    $file = getenv('RUNS') . "/$number.data";
    return file_exists($file) ? file_get_contents($file) : '';
}

function run(string $number, string $kind, string $data): void
{
    $runs = getenv('RUNS');
    for (; file_exists("$runs/$number.hold"); clearstatcache()) {
        usleep(50_000);
    }
    if ($data !== payload($number)) {
        throw new RuntimeException('the data has changed');
    }
    if ($kind === 'failing' && !file_exists("$runs/$number.failed")) {
        touch("$runs/$number.failed");
        throw new RuntimeException('the first attempt fails');
    }
    file_put_contents("$runs/done", "$number\n", FILE_APPEND);
}
