"""Waits until an agent of this machine has data for all its prefixes.

await_agent.py SECONDS [HOST]. With HOST, it asks the site agent at that address.
"""

import http.client
import socket
import ssl
import sys
import time

SOCKET = "/run/holdfast-agent/agent.sock"
SITE_DIR, SITE_PORT = "/etc/holdfast/site-agent", 2382
REQUEST_SECONDS = 5


def connect(host: str) -> socket.socket:
    if not host:
        local = socket.socket(socket.AF_UNIX)
        local.settimeout(REQUEST_SECONDS)
        local.connect(SOCKET)
        return local
    context = ssl.create_default_context(cafile=f"{SITE_DIR}/ca.crt")
    context.load_cert_chain(f"{SITE_DIR}/client.crt", f"{SITE_DIR}/client.key")
    # Behind NAT, a machine may be unable to reach its own address.
    loopback = "::1" if ":" in host else "127.0.0.1"
    return context.wrap_socket(socket.create_connection((loopback, SITE_PORT), REQUEST_SECONDS),
                               server_hostname=host)


def problem_of(host: str) -> str:
    """Returns why the agent is not ready, or an empty text."""
    connection = http.client.HTTPConnection("localhost")
    try:
        connection.sock = connect(host)
        connection.request("GET", "/readyz")
        response = connection.getresponse()
        return "" if response.status == 200 else response.read().decode().strip() or response.reason
    except (OSError, http.client.HTTPException) as error:
        return repr(error)
    finally:
        connection.close()


def main(seconds: str, host: str = "") -> None:
    deadline = time.monotonic() + int(seconds)
    while True:
        problem = problem_of(host)
        if not problem:
            return
        if time.monotonic() >= deadline:
            unit = "holdfast-site-agent" if host else "holdfast-agent"
            sys.exit(f"{unit} keeps running, but is not ready: {problem}. "
                     f"See `journalctl -u {unit}`.")
        time.sleep(0.5)


if __name__ == "__main__":
    main(*sys.argv[1:])
