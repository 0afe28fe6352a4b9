"""The producer for RQ."""
import os
import sys
from datetime import timedelta

from redis import Redis, Sentinel
from rq import Queue, Retry

from job import payload

if "SENTINELS" in os.environ:
    from rq_sentinels import SENTINEL

    queue = Queue(connection=Sentinel(SENTINEL["INSTANCES"]).master_for("mymaster", db=1))
else:
    queue = Queue(connection=Redis.from_url(os.environ["REDIS_URL"]))
for line in sys.stdin:
    number, kind, delay = line.split()
    job, retry = ("job.run", number, kind, payload(number)), Retry(max=3, interval=1)
    try:
        if int(delay):
            queue.enqueue_in(timedelta(seconds=int(delay)), *job, retry=retry)
        else:
            queue.enqueue(*job, retry=retry)
        print("acked", number, flush=True)
    except Exception as e:
        print("refused", number, repr(e)[-200:], flush=True)
