"""Makes the calls of e2e/clients_recipes_test.go, one for each argument, and prints their outcomes."""

import sys

from lockstep import Error, Grant, client


def call(verb: str, path: str, argument: str) -> bool:
    def job(_: Grant) -> None:
        if verb == "fail":
            raise Error("the job fails", "job")

    if verb == "allow":
        return client.rate_limiter(path, 3, int(argument)).allow()
    return client.once(path, argument, job, retry=verb == "retry")


for words in sys.argv[1:]:
    try:
        print(str(call(*words.split())).lower())
    except Error as error:
        print(error.reason)
