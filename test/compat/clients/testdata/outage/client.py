"""A producer or a consumer with redis-py. outage_clients_test.go describes the arguments and the output."""
import itertools
import logging
import os
import sys
import time

from redis.cluster import ClusterNode, RedisCluster
from redis.sentinel import Sentinel

mode, options, role, key = sys.argv[1:5]
addrs = [(host, int(port)) for host, port in (a.split(":") for a in sys.argv[5:])]
password = os.environ["REDISCLI_AUTH"]
PAUSE, BLOCK = 0.2, 10_000  # s, ms
logging.disable()  # RedisCluster logs a traceback for each try


def connect():
    if mode == "cluster":
        return RedisCluster(startup_nodes=[ClusterNode(*a) for a in addrs], password=password)
    return Sentinel(addrs, sentinel_kwargs={"password": password}).master_for("mymaster", password=password)


def produce(n):
    client.xadd(key, {"v": n})
    print(n, flush=True)
    time.sleep(PAUSE)


def consume(_):
    for _, entries in client.xreadgroup("workers", "worker", {key: ">"}, block=BLOCK):
        for entry_id, fields in entries:
            print(int(fields[b"v"]), flush=True)
            client.xack(key, "workers", entry_id)


step = produce if role == "produce" else consume
client = None
for n in itertools.count():
    try:
        client = client or connect()
        step(n)
    except Exception as e:
        print("error:", repr(e), flush=True)
        if options == "tuned":
            client = None
        time.sleep(PAUSE)
