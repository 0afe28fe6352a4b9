"""A worker of TestPlannedStops with redis-py. stops_workers_test.go describes the arguments, the batches and the output."""
import itertools
import logging
import sys
import time

from redis import Redis
from redis.cluster import ClusterNode, RedisCluster
from redis.sentinel import Sentinel

mode, batch, role, jobs, results = sys.argv[1:6]
addrs = [(host, int(port)) for host, port in (a.split(":") for a in sys.argv[6:])]
PRODUCER_PAUSE, CONSUMER_PAUSE, BLOCK = 0.1, 0.04, 200  # s, s, ms
logging.disable()  # RedisCluster logs a traceback for each try

if mode == "cluster":
    client = RedisCluster(startup_nodes=[ClusterNode(*a) for a in addrs])
elif mode == "sentinel":
    client = Sentinel(addrs).master_for("mymaster")
else:
    client = Redis(*addrs[0])
held = []  # the IDs of the jobs that are yet to be acknowledged


def produce(pipe, n):
    pipe.xadd(jobs, {"v": 2 * n})
    pipe.xadd(jobs, {"v": 2 * n + 1})
    pipe.execute()
    print(2 * n, 2 * n + 1, sep="\n", flush=True)


def consume(pipe, n):
    pipe.xadd(results, {"v": n})
    if held:
        pipe.xack(jobs, "workers", *held)
    pipe.xreadgroup("workers", "worker", {jobs: ">"}, count=10, block=BLOCK if n % 2 else None)
    streams = pipe.execute()[-1]
    if isinstance(streams, dict):  # RedisCluster leaves the replies of a transaction unparsed
        streams = streams.items()
    held[:] = [entry_id for _, entries in streams or [] for entry_id, _ in entries]
    print(n, flush=True)


step, pause = (produce, PRODUCER_PAUSE) if role == "produce" else (consume, CONSUMER_PAUSE)
for n in itertools.count():
    try:
        with client.pipeline(transaction=batch == "transaction") as pipe:
            step(pipe, n)
    except Exception as e:
        print("error:", repr(e), flush=True)
        if mode == "cluster":
            # It asks its default node for the keys of each XREADGROUP, and keeps that node when the question fails.
            client.replace_default_node()
    time.sleep(pause)
