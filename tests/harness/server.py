"""Runs a server as a process, and waits for its log and its health checks."""

import contextlib
import http.client
import os
import re
import signal
import ssl
import subprocess
import threading
from pathlib import Path

from harness.scratch import open_log
from harness.waiting import PATIENCE, eventually


class Server:
    """The process of a server and its log, for tests that write the command line themselves.

    The owner has to call kill() at the end.
    """

    def __init__(self, client: str | None = None) -> None:
        self.client, self.scheme = client, "http"  # Requests go to this HOST:PORT.
        self.certificate = None  # The certificate and key files that requests present, if any.
        self.ready_path = "/readyz"  # etcd 3.4 has only /health.
        self.log = ""
        self.process = self._reader = None
        self._written = threading.Condition()

    @property
    def url(self) -> str:
        return f"{self.scheme}://{self.client}"

    def run(self, command: list, env: dict[str, str] | None = None, cwd: Path | None = None,
            stdout=None, stderr=subprocess.PIPE) -> None:
        """Starts the process with a new log, and does not wait. It inherits no environment.

        If `stderr` is redirected, there is no log to wait for, so use `await_status`.
        """
        self.log = ""
        self.process = subprocess.Popen(command, env=env or {}, cwd=cwd, stdout=stdout,
                                        stderr=stderr, text=True, errors="replace")
        if self.process.stderr:
            copy = open_log(Path(command[0]).name)
            print(*command, file=copy)
            self._reader = threading.Thread(target=self._read_log, args=[self.process.stderr, copy])
            self._reader.start()

    def _read_log(self, lines, copy) -> None:
        for line in lines:
            copy.write(line)
            with self._written:
                self.log += line
                self._written.notify_all()
        copy.close()
        with self._written:
            lines.close()
            self._written.notify_all()

    def logs(self, pattern: str) -> re.Match:
        """Waits until the log matches. Fails at once if the process ends without a match."""
        with self._written:
            self._written.wait_for(
                lambda: self.process.stderr.closed or re.search(pattern, self.log), PATIENCE)
            found = re.search(pattern, self.log)
            assert found, f"no '{pattern}' in:\n{self.log}"
            return found

    def await_log(self, words: str) -> list[str]:
        """Waits for a line of the log with these words, and returns the words after them."""
        return self.logs(re.escape(words) + "(.*)")[1].split()

    def urls(self) -> list[str]:
        """Waits until the member serves and has published itself, and returns its client URLs."""
        self.await_log("published")
        return self.await_log("ready to serve client requests on")

    def _connection(self, patience: float) -> http.client.HTTPConnection:
        if self.scheme == "http":
            return http.client.HTTPConnection(self.client, timeout=patience)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        if self.certificate:
            context.load_cert_chain(*self.certificate)
        return http.client.HTTPSConnection(self.client, timeout=patience, context=context)

    def request(self, *request, patience: float = PATIENCE) -> tuple[int, bytes]:
        """Returns the status and body of a response. It accepts any certificate of the server."""
        with contextlib.closing(self._connection(patience)) as connection:
            connection.request(*request)
            response = connection.getresponse()
            return response.status, response.read()

    def metrics(self) -> dict[str, float]:
        page = self.request("GET", "/metrics")[1].decode()
        return {name: float(value) for name, value in re.findall(r"(?m)^(\w.*) (\S+)$", page)}

    def await_turning_clients_away(self, turns_away: bool = True) -> None:
        """Waits for that state or its end. Its start closes every connection (Wire W12)."""
        eventually(lambda: self.metrics()["holdfast_turning_clients_away"] == turns_away,
                   f"holdfast_turning_clients_away to be {turns_away:d}", tolerate=ConnectionError)

    def await_status(self, path: str, status: int = 200) -> None:
        """Waits until the port is open and `path` returns `status`. Fails if the process ends."""
        def responds() -> bool:
            assert self.process.poll() is None, f"the server exited with code {self.exit_code()}"
            return self.request("GET", path)[0] == status

        try:
            eventually(responds, f"{self.url}{path} to return {status}",
                       tolerate=ConnectionRefusedError)
        except (AssertionError, OSError) as error:
            error.add_note(self.log[-4000:])
            raise

    def await_ready(self) -> None:
        """Waits until the member has published itself and serves linearizable reads."""
        self.await_log("published")
        self.await_status(self.ready_path)

    def exit_code(self, patience: float = PATIENCE) -> int:
        code = self.process.wait(patience)
        if self._reader:
            self._reader.join()
        return code

    def stop(self, patience: float = PATIENCE) -> None:
        self.process.terminate()
        assert self.exit_code(patience) == 0, self.log

    def signal(self, number: int) -> None:
        self.process.send_signal(number)
        if number == signal.SIGSTOP and self.process.returncode is None:
            # On a busy machine, some threads can serve another request before all have stopped.
            os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.exit_code()


def await_all_ready(servers: list[Server]) -> None:
    """Waits until all members of a cluster are ready, and know each other's names and URLs."""
    for server in servers:
        server.await_log("published")
    for server in servers:
        server.await_ready()  # The check is a linearizable read, so it sees what all published.
