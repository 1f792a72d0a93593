"""The Python caller of e2e/clients_recipes_test.go."""

import sys
from datetime import datetime, timedelta, timezone

from lockstep import Grant, Schedule, client

job, unix_time, key = sys.argv[1:]
instant = datetime.fromtimestamp(int(unix_time), timezone(timedelta(hours=-5)))
runs: list[Grant] = []
client.once(job, instant, runs.append)
client.once(job, str(instant), runs.append)
client.once(job, Schedule("0 * * * *", "UTC", start=instant + timedelta(seconds=40)), runs.append)
print("result", len(runs), client.rate_limiter("/shared/rate", 9, timedelta(days=1)).for_key(key).take().remaining)
