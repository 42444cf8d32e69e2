"""Finds nginx and Traefik, and has the settings that keep them inside a test."""

import os
import shutil

from agent.agents import BUILD

NGINX = shutil.which("nginx", path="/usr/sbin:/usr/bin")
NGINX_TEMP_PATHS = "".join(f"{kind}_temp_path temp;"
                           for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
TRAEFIK = shutil.which("traefik", path=f"{BUILD}/tools:{os.environ['PATH']}")
TRAEFIK_FLAGS = ["--log.filepath=/dev/stderr", "--global.checknewversion=false",
                 "--global.sendanonymoususage=false"]
