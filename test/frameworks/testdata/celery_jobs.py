"""The application for Celery. Run as a program, it is the producer."""
import os
import sys

from celery import Celery

from job import run

app = Celery("celery_jobs", broker=os.environ["REDIS_URL"], backend=os.environ["REDIS_URL"])
# By default, a job that a worker has fetched and then dropped returns only after an hour.
app.conf.broker_transport_options = {"visibility_timeout": 20}


@app.task(name="work", autoretry_for=(RuntimeError,), default_retry_delay=1)
def work(number, kind):
    run(number, kind)
    return number


if __name__ == "__main__":
    for line in sys.stdin:
        number, kind = line.split()
        try:
            result = work.apply_async((number, kind), countdown=1 if kind == "delayed" else None)
        except Exception as e:
            print("refused", number, repr(e), flush=True)
            continue
        # The first job also shows that results come back, which takes pub/sub.
        if number == "0" and result.get(timeout=120) != number:
            sys.exit("wrong result")
        print("acked", number, flush=True)
