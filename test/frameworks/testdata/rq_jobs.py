"""The producer for RQ."""
import os
import sys
from datetime import timedelta

from redis import Redis
from rq import Queue, Retry

queue = Queue(connection=Redis.from_url(os.environ["REDIS_URL"]))
for line in sys.stdin:
    number, kind = line.split()
    try:
        if kind == "delayed":
            queue.enqueue_in(timedelta(seconds=1), "job.run", number, kind)
        else:
            queue.enqueue("job.run", number, kind, retry=Retry(max=3, interval=1))
        print("acked", number, flush=True)
    except Exception as e:
        print("refused", number, repr(e), flush=True)
