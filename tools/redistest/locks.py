"""Takes and frees locks with redis-py, as `program` in libraries_test.go describes."""
import random
import socketserver
import sys

import redis


def discover(ca, password, *addresses):
    options = dict(password=password, ssl=True, ssl_ca_certs=ca, ssl_check_hostname=True, socket_timeout=3)
    nodes = [address.split(":") for address in addresses]
    random.shuffle(nodes)
    return redis.Sentinel(nodes, sentinel_kwargs=options, **options).master_for("mymaster")


class Worker(socketserver.StreamRequestHandler):
    def handle(self):
        self.client = redis.Redis.from_url(sys.argv[1]) if len(sys.argv) == 2 else discover(*sys.argv[1:])
        for line in self.rfile:
            verb, *args = line.decode().split()
            try:
                answer = self.take(*args) if verb == "take" else self.free()
            except redis.RedisError as error:
                answer = repr(error)
            self.wfile.write(f"{answer}\n".encode())

    def take(self, key, ms):
        self.lock = self.client.lock(key, timeout=int(ms) / 1000)
        return "yes" if self.lock.acquire(blocking=False) else "no"

    def free(self):
        self.lock.release()
        return "yes"


class Server(socketserver.ThreadingTCPServer):
    request_queue_size = 128  # all workers connect at once


server = Server(("127.0.0.1", 0), Worker)
print("port", server.server_address[1], flush=True)
server.serve_forever()
