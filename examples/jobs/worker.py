"""The worker of main.go with redis-py. Usage: worker.py HOST:PORT"""

import os
import sys
import time

import redis

r = redis.Redis.from_url(f"redis://{sys.argv[1]}", decode_responses=True)


def handle(job, fields):
    if fields["task"] == "broken":
        raise ValueError(f"job {job} is broken")
    r.hset("done", job, fields["task"])


def work_once():
    for _, entries in r.xreadgroup("workers", f"python-{os.getpid()}", {"jobs": ">"}, count=1, block=1000):
        for job, fields in entries:
            try:
                handle(job, fields)
            except ValueError:
                r.execute_command("XNACK", "jobs", "workers", "FAIL", "IDS", 1, job)
            else:
                r.xack("jobs", "workers", job)


while True:
    try:
        work_once()
    except redis.RedisError as error:
        print(error, file=sys.stderr)  # the group delivers the job again, if there was one
        time.sleep(1)
