"""The settings of an RQ worker that finds its server through Sentinels."""
import os

SENTINEL = {
    "INSTANCES": [tuple(addr.split(":")) for addr in os.environ["SENTINELS"].split(",")],
    "MASTER_NAME": "mymaster",
    "DB": 1,
}
