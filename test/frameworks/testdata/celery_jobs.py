"""The application for Celery. Run as a program, it is the producer."""
import os
import sys

from celery import Celery, chord

from job import payload, run

url = os.environ["REDIS_URL"] or ";".join(f"sentinel://{addr}/1" for addr in os.environ["SENTINELS"].split(","))
app = Celery("celery_jobs", broker=url, backend=url)
# By default, a job that a worker has fetched and then dropped returns only after an hour.
app.conf.broker_transport_options = {"visibility_timeout": 20, "master_name": "mymaster"}
app.conf.result_backend_transport_options = {"master_name": "mymaster"}


@app.task(name="work", autoretry_for=(RuntimeError,), default_retry_delay=1)
def work(number, kind, data):
    run(number, kind, data)
    return number


@app.task(name="part")
def part(data):
    return data


@app.task(name="join")
def join(results, number):
    first, second = results
    run(number, "plain", first if first == second else None)


def enqueue(number, kind, countdown):
    data = payload(number)
    if kind == "chord":
        return chord([part.s(data).set(countdown=countdown), part.s(data)])(join.s(number))
    return work.apply_async((number, kind, data), countdown=countdown)


if __name__ == "__main__":
    for line in sys.stdin:
        number, kind, delay = line.split()
        try:
            result = enqueue(number, kind, int(delay) or None)
        except Exception as e:
            print("refused", number, repr(e)[-200:], flush=True)
            continue
        # The first job also shows that results come back, which takes pub/sub.
        if number == "0" and result.get(timeout=120) != number:
            sys.exit("wrong result")
        print("acked", number, flush=True)
