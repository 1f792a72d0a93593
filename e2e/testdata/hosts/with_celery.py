import os

from celery import Celery

from counter import LOCK, add

app = Celery(broker="redis://" + os.environ["ADDRESS"])


@app.task(name="count")
@LOCK
def count():
    add()


if __name__ == "__main__":
    for _ in range(int(os.environ["TOTAL"])):
        count.delay()
