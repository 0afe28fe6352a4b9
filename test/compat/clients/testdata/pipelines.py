"""redis-py's default pipeline, which is a transaction, over all shards: pipelines.py PARTITIONED-STREAM ADDR...

Says "kill" when the first node is to be killed, and goes on when it reads a line."""
import sys
import time

import redis

key, (host, port) = sys.argv[1], sys.argv[3].rsplit(":", 1)
client = redis.Redis(host, int(port), decode_responses=True, socket_timeout=60)


def add(streams, count):
    """Adds entries to the streams in turn, with one pipeline. Each reply must be the ID of its own entry."""
    p = client.pipeline()
    for i in range(count):
        p.xadd(streams[i % len(streams)], {"v": i})
    ids = p.execute()
    for first, stream in enumerate(streams):
        want = {ids[i]: {"v": str(i)} for i in range(first, count, len(streams))}
        assert len(want) == count // len(streams) and dict(client.xrange(stream)) == want, stream


def forward(streams):
    """Acknowledges each entry of the partitioned stream and appends it to another stream, with one pipeline for each read."""
    while got := client.xreadgroup("workers", "ann", {key: ">"}, count=100):
        p = client.pipeline()
        for entry, fields in got[0][1]:
            p.xack(key, "workers", entry).xadd(streams[int(fields["v"]) % len(streams)], fields)
        assert set(p.execute()[::2]) == {1}
    assert client.xpending(key, "workers")["pending"] == 0


def work():
    streams = ["pipelines-%d" % i for i in range(10)]
    add(streams, 1000)
    add([key], 1000)
    forward(streams)
    assert [client.xlen(s) for s in streams] == [200] * 10
    assert client.xtrim(key, 0, approximate=False) == 1000
    assert client.delete(*streams) == 10


client.xgroup_create(key, "workers", id="0")
work()
print("kill", flush=True)
sys.stdin.readline()
for _ in range(100):  # a write to a leader that has just died is in doubt, so wait until each shard has a new one
    try:
        client.dbsize()
        break
    except redis.ResponseError:
        time.sleep(0.1)
work()
print("done", flush=True)
