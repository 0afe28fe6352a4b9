"""The job of the applications in Python."""
import os
import time
from pathlib import Path


def payload(number):
    file = Path(os.environ["RUNS"], f"{number}.data")
    return file.read_text() if file.exists() else ""


def run(number, kind, data):
    runs = os.environ["RUNS"]
    while os.path.exists(f"{runs}/{number}.hold"):
        time.sleep(0.05)
    if data != payload(number):
        raise ValueError("the data has changed")
    marker = f"{runs}/{number}.failed"
    if kind == "failing" and not os.path.exists(marker):
        open(marker, "w").close()
        raise RuntimeError("the first attempt fails")
    with open(f"{runs}/done", "a") as done:
        done.write(f"{number}\n")
