"""The job of the applications in Python."""
import os


def run(number, kind):
    runs = os.environ["RUNS"]
    marker = f"{runs}/{number}.failed"
    if kind == "failing" and not os.path.exists(marker):
        open(marker, "w").close()
        raise RuntimeError("the first attempt fails")
    with open(f"{runs}/done", "a") as done:
        done.write(f"{number}\n")
