"""A producer and a worker with redis-py that outlast the loss of a node.

docs/how-to/applications.md explains the program.
"""

import os
import signal
import sys
import time
import uuid

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

GROUP = "workers"
CLAIM_AFTER_MS = 5000  # must be longer than the work on one batch
PATIENCE_S = 60  # must be shorter than the 100 s for which a stream knows an IDMP token


def connect(addr):
    host, _, port = addr.rpartition(":")
    # The library's own repetition is off, because it would also repeat a plain XADD.
    return redis.Redis(
        host, int(port), password=os.environ.get("REDISCLI_AUTH"), decode_responses=True,
        socket_connect_timeout=2, socket_timeout=20, retry=Retry(NoBackoff(), 0),
    )


def passing(err):
    """Report whether err says "not done" or "unknown", and not that the command is wrong."""
    if isinstance(err, redis.AuthenticationError):  # a subclass of ConnectionError
        return False
    # Newer versions of the library give two of the words a class, and cut them from the text.
    if isinstance(err, (redis.ConnectionError, redis.TimeoutError,
                        redis.exceptions.ClusterDownError, redis.exceptions.TryAgainError)):
        return True
    return str(err).startswith(("CLUSTERDOWN", "TRYAGAIN", "OVERLOADED", "NOSPACE", "INDOUBT"))


class Queue:
    def __init__(self, addrs, stream):
        self.nodes = [connect(addr) for addr in addrs]  # the first is in use
        self.stream = stream
        self.stopping = False

    def stop(self, *_):
        self.stopping = True

    def repeat(self, send):
        """Call send with one node after the other until one answers.

        The command must be harmless if it is done twice.
        """
        deadline = time.monotonic() + PATIENCE_S
        while True:
            try:
                return send(self.nodes[0])
            except redis.RedisError as err:
                if not passing(err) or time.monotonic() > deadline:
                    raise
                print("repeating after:", err, file=sys.stderr)
            self.nodes.append(self.nodes.pop(0))
            time.sleep(0.2)

    def produce(self, count):
        """Add the jobs 1 to count. With IDMP, the server adds a repeated job only once."""
        producer, n = uuid.uuid4().hex, 0
        while n < count and not self.stopping:
            n += 1
            self.repeat(lambda r: r.execute_command("XADD", self.stream, "IDMP", producer, n, "*", "job", n))
        print("produced", n)

    def work(self, name):
        """Take abandoned jobs and new ones in turn. After a signal, finish the jobs in hand."""
        try:
            self.repeat(lambda r: r.xgroup_create(self.stream, GROUP, "0", mkstream=True))
        except redis.ResponseError as err:
            if not str(err).startswith("BUSYGROUP"):
                raise
        cursor = "0-0"
        while not self.stopping:
            cursor, jobs, *_ = self.repeat(lambda r: r.xautoclaim(self.stream, GROUP, name, CLAIM_AFTER_MS, cursor, count=16))
            for _, new in self.repeat(lambda r: r.xreadgroup(GROUP, name, {self.stream: ">"}, count=16, block=1000)):
                jobs += new
            for entry_id, fields in jobs:
                print("job", fields["job"], flush=True)  # the work; it comes before XACK, so that a crash loses no job
                self.repeat(lambda r: r.xack(self.stream, GROUP, entry_id))


def main():
    if len(sys.argv) != 5 or sys.argv[3] not in ("produce", "work"):
        sys.exit("usage: jobs.py HOST:PORT,... STREAM produce COUNT | work NAME")
    addrs, stream, mode, argument = sys.argv[1:]
    queue = Queue(addrs.split(","), stream)
    signal.signal(signal.SIGTERM, queue.stop)
    signal.signal(signal.SIGINT, queue.stop)
    try:
        if mode == "produce":
            queue.produce(int(argument))
        else:
            queue.work(argument)
    except redis.RedisError as err:
        sys.exit(str(err))


if __name__ == "__main__":
    main()
