"""A service that uses Python's etcd3 with its default settings.

etcd_clients_test.py starts it, and describes what it does and prints.

usage: service.py HOST:PORT
"""

import itertools
import os
import sys
import threading
import time

import etcd3
import grpc
from etcd3.exceptions import Etcd3Exception, PreconditionFailedError

client = etcd3.client(*sys.argv[1].split(":"))
writes = itertools.count(1)


def say(*words):
    os.write(sys.stdout.fileno(), f"{' '.join(map(str, words))}\n".encode())


def attempt(step, key, *arguments):
    try:
        step(key, *arguments)
    except PreconditionFailedError:
        say("refused", key)
    except (Etcd3Exception, grpc.RpcError) as error:
        say("failed", key, repr(str(error)))


def repeat(pause, *call):
    while True:
        attempt(*call)
        time.sleep(pause)


def read(key):
    say("read", key, client.get(key)[0].decode())


def write(key):
    client.put(key, str(number := next(writes)))
    say("wrote", key, number)


def hold(key, ttl):
    """This client renews a lease only when it is asked to."""
    lease = client.lease(ttl)
    client.put(key, "up", lease=lease)
    deadline = time.monotonic() + ttl

    def renew(key):
        nonlocal deadline
        if (left := lease.refresh()[0].TTL) > 0:
            say("renewed", key)
        deadline = time.monotonic() + left

    while time.monotonic() < deadline:
        attempt(renew, key)
        time.sleep(0.5)
    say("lost", key)


def watch():
    """This client does not resume a watch. It raises the error of a lost connection instead."""
    first = client.get_prefix_response("/config/")
    revision = first.header.revision
    for entry in first.kvs:
        say("event", revision, entry.key.decode(), entry.value.decode())
    while True:
        try:
            for event in client.watch_prefix("/config/", start_revision=revision + 1)[0]:
                revision = event.mod_revision
                say("event", revision, event.key.decode(), event.value.decode())
        except etcd3.exceptions.ConnectionFailedError:
            time.sleep(0.25)


for loop in ((0.05, read, "/config/limit"), (0.25, read, "/unmirrored"), (0.25, write, "/status"),
             (0.25, hold, "/leased/long", 60), (0.25, hold, "/leased/short", 2)):
    threading.Thread(target=repeat, args=loop, daemon=True).start()
watch()
