import asyncio

from fastapi import Depends, FastAPI

from counter import LOCK, add

app = FastAPI()


def locked():  # it begins in one thread, and may end in another
    with LOCK:
        yield


@app.get("/0", dependencies=[Depends(locked)])
def in_a_thread():
    add()


@app.get("/1")
@LOCK
async def in_a_task():
    await asyncio.to_thread(add)
