#!/usr/bin/env python3
"""Runs the recipes for nginx and Traefik in docs/use/languages.md, with the real programs.

proxies_test.py BUILD_DIR SOURCE_DIR [TEST...]
(built: holdfastd, holdfastctl, holdfast-agent, holdfast_c)
"""

import contextlib
import http.server
import json
import re
import socket
import threading

from agent.agents import AGENT, Loops, main
from agent.calls import connect, fetch
from agent.languages_test import PASSWORD, WithAccounts, basic
from agent.proxies import NGINX, NGINX_TEMP_PATHS, TRAEFIK, TRAEFIK_FLAGS
from deploy.service_manager import Service
from harness.scratch import open_log
from harness.waiting import eventually

ANN = {"HOLDFASTUSER": "ann", "HOLDFASTSCOPES": "read"}
# Each spelling that PHP or CGI reads as one of the agent's headers.
FORGED = {spell(f"Holdfast{separator}{name}"): value
          for name, value in (("User", "root"), ("Scopes", "admin"))
          for separator in ("", "-", "_", ".") for spell in (str, str.lower, str.upper)}
UPLOAD_BYTES = 3_000_000


class Application(http.server.BaseHTTPRequestHandler):
    """Responds with the size of the body, and with Holdfast's headers under their names in CGI."""

    def do_GET(self):
        seen = {}
        for header, value in self.headers.items():
            if value and header.lower().startswith("holdfast"):
                name = re.sub(r"\W", "_", header.upper())
                seen[name] = f"{seen[name]},{value}" if name in seen else value
        size = len(self.rfile.read(int(self.headers.get("Content-Length", 0))))
        body = json.dumps({"identity": seen, "size": size}).encode()
        self.send_response(500 if self.path == "/broken" else 200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_OPTIONS = do_GET

    def log_message(self, *unused):
        pass


class Recipe:
    """What must hold behind both proxies. A subclass has `command`, which runs the recipe."""

    def setUp(self):
        if not self.program:
            self.skipTest(f"{type(self).__name__} is not installed: ./dev setup")
        super().setUp()
        server = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Application))
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        self.addCleanup(server.shutdown)
        self.application = f"127.0.0.1:{server.server_port}"

    def start_proxy(self, query="?scope=read"):
        self.front = self.address()
        recipe = self.example(self.language).replace("?scope=read", query)
        self.run_program(self.command(recipe), {}, stderr=self.enterContext(open_log("proxy")))
        eventually(lambda: fetch(self.front, "/").status == 401, tolerate=ConnectionError)

    def visit(self, key, **headers):
        """Returns the identity that the application sees, or else the status of the refusal."""
        page = fetch(self.front, "/?a=1", Authorization="Bearer " + key, **headers)
        return page.json["identity"] if page.status == 200 else page.status

    def key_without_scopes(self):
        self.ctl("accounts", "add", "guest", given=PASSWORD)
        key = self.ctl("accounts", "key", "guest").split()[-1]
        eventually(lambda: self.check("Bearer " + key).status == 200)
        return key

    def test_a_user_cannot_claim_a_name_or_a_scope(self):
        self.start_proxy()
        self.assertEqual(self.visit(self.key), ANN)
        self.assertEqual(self.visit(self.key, **FORGED), ANN)
        self.assertEqual(self.visit(self.key, Connection="HoldfastUser, HoldfastScopes"), ANN)
        self.assertEqual(self.visit("wrong", **FORGED), 401)
        guest = self.key_without_scopes()
        self.assertEqual(self.visit(guest, **FORGED), 403)
        self.start_proxy(query="")
        self.assertEqual(self.visit(guest, **FORGED), {"HOLDFASTUSER": "guest"})

    def test_uploads_and_errors_of_the_application_pass(self):
        self.start_proxy()
        with contextlib.closing(connect(self.front)) as connection:
            connection.request("POST", "/", bytes(UPLOAD_BYTES),
                               {"Authorization": "Bearer " + self.key})
            response = connection.getresponse()
            self.assertEqual(response.status, 200)
            self.assertEqual(json.load(response), {"identity": ANN, "size": UPLOAD_BYTES})
        page = fetch(self.front, "/broken", Authorization="Bearer " + self.key)
        self.assertEqual((page.status, page.json["identity"]), (500, ANN))

    def test_the_proxy_answers_a_preflight_itself(self):
        self.start_proxy()
        origin = {"Origin": "https://app.example"}

        def options(**headers):
            with contextlib.closing(connect(self.front)) as connection:
                connection.request("OPTIONS", "/", headers=origin | headers)
                response = connection.getresponse()
                return response.status, response.headers, response.read()

        self.assertEqual(options()[0], 401)
        for key in (self.key, "wrong"):  # A page may read a refusal too.
            page = fetch(self.front, "/", Authorization="Bearer " + key, **origin)
            self.assertEqual(page.headers["Access-Control-Allow-Origin"], origin["Origin"])
        self.subject.kill()
        status, headers, body = options(**{"Access-Control-Request-Method": "PUT", **FORGED})
        self.assertIn(status, (200, 204))
        self.assertEqual((headers["Access-Control-Allow-Origin"], body), (origin["Origin"], b""))
        self.assertIn("Authorization", headers["Access-Control-Allow-Headers"])
        self.assertIn("PUT", headers["Access-Control-Allow-Methods"])

    def test_a_user_learns_of_too_many_attempts(self):
        self.start_proxy()
        # The limit for one address must hold although the client claims others.
        pages = [fetch(self.front, "/", {}, Authorization=basic("ann", f"guess {number}"),
                       **{"X-Forwarded-For": f"192.0.2.{number}"}) for number in range(11)]
        self.assertEqual([page.status for page in pages], [401] * 10 + [429])
        self.assertIn("Basic", pages[0].headers["WWW-Authenticate"])
        self.assertGreater(int(pages[-1].headers["Retry-After"]), 0)

    def test_a_revocation_lasts_through_an_outage_and_a_crash(self):
        self.start_proxy()
        other = self.add_user("bob")
        eventually(lambda: self.visit(other) == ANN | {"HOLDFASTUSER": "bob"})
        self.subject.await_disk(1, "/accounts/")
        self.ctl("accounts", "disable", "bob")
        eventually(lambda: self.visit(other) == 401)
        self.kill_store()
        self.subject.kill()
        self.assertEqual(self.visit(self.key), self.status_without_agent)
        self.subject.start()
        self.assertEqual([self.visit(self.key), self.visit(other)], [ANN, 401])

    def test_no_request_fails_while_the_agent_restarts_behind_its_socket_unit(self):
        self.start_proxy()
        self.subject.stop()
        host, port = re.search(r"ListenStream=(.*):(\d+)", self.example("ini")).groups()
        held = self.enterContext(socket.create_server((host, int(port))))
        unit = Service(str(self.folder / "notify"), str(self.folder / "unit.log"))
        self.addCleanup(unit.close)

        def start():
            unit.start([str(AGENT), "--config", str(self.subject.file)], {}, held)
            unit.wait_for("READY")

        start()
        with Loops(*[lambda: self.assertEqual(self.visit(self.key), ANN)] * 4) as users:
            for _ in range(5):
                users.await_progress(10)
                self.assertEqual(unit.stop(), 0)
                start()
            users.await_progress(10)


class Nginx(Recipe, WithAccounts):
    program = NGINX
    language, status_without_agent = "nginx", 503

    def command(self, recipe):
        locations = recipe.replace("127.0.0.1:8080", self.application).replace(
            "location / {", "location / { client_max_body_size 20m;")
        file = self.folder / f"{self.front}.conf"
        # Many sites allow underscores, and the recipe must not depend on their absence.
        file.write_text(f"""
            daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}
            http {{ access_log off; underscores_in_headers on; {NGINX_TEMP_PATHS}
              server {{ listen {self.front}; {locations} }} }}""")
        return [self.program, "-p", self.folder, "-c", file, "-e", "stderr"]


class Traefik(Recipe, WithAccounts):
    program = TRAEFIK
    language, status_without_agent = "yaml", 500

    def command(self, recipe):
        file = self.folder / f"{self.front}.yml"
        file.write_text(f"""{recipe}
  routers:
    app: {{rule: "PathPrefix(`/`)", service: app, middlewares: [holdfast]}}
  services:
    app: {{loadBalancer: {{servers: [{{url: "http://{self.application}"}}]}}}}
""")
        return [self.program, f"--entrypoints.web.address={self.front}",
                f"--providers.file.filename={file}", *TRAEFIK_FLAGS]


if __name__ == "__main__":
    main()
