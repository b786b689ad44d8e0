"""Schemathesis sends generated requests to both ports of a node, and checks each reply.

openapi.py PROGRAM SCHEMATHESIS
"""

import json
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from urllib.request import Request, urlopen

# This runs in a network namespace of its own, so the ports are free and nothing else is reached.
subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
program, schemathesis = sys.argv[1:]
API, CONSOLE = "http://127.0.0.1:9337", "http://127.0.0.1:3131"
CHECKS = "not_a_server_error,status_code_conformance,content_type_conformance"
# 502 to 507 are answers: a model or a peer is missing. 500 is a defect.
CONFIG = """
[checks.not_a_server_error]
expected-statuses = ["2xx", "4xx", 502, 503, 504, 507]
"""


def log_in(folder):
    headers = {"Origin": CONSOLE, "Content-Type": "application/json"}
    for _ in range(300):
        try:
            urlopen(f"{CONSOLE}/readyz")
            command = [program, "--home", f"{folder}/home", "console", "--open", "--json"]
            link = json.loads(subprocess.check_output(command))["link"]
            login = json.dumps({"link": link.split("#")[1]}).encode()
            return json.load(urlopen(Request(f"{CONSOLE}/api/login", login, headers)))["key"]
        except OSError:
            time.sleep(0.1)
    sys.exit("the node did not become ready")


def fuzz(folder, address, *options):
    command = [schemathesis, "--no-color", "run", f"{address}/openapi.json", "--seed", "1"]
    command += ["--checks", f"{CHECKS},response_schema_conformance", "--max-examples", "25"]
    command += ["--phases", "coverage,fuzzing", "--request-timeout", "60", *options]
    return subprocess.run(command, cwd=folder, check=False).returncode == 0


with tempfile.TemporaryDirectory() as folder, tempfile.TemporaryFile("w+") as log:
    Path(folder, "schemathesis.toml").write_text(CONFIG)
    serve = [program, "--home", f"{folder}/home", "serve", "--engine", "scripted"]
    # Without a PATH, a generated request can neither install a service nor run a program.
    node = subprocess.Popen(serve, env={"HOME": folder, "PATH": folder}, stdout=log, stderr=log)
    try:
        owner = ["-H", f"Authorization: Bearer {log_in(folder)}", "-H", f"Origin: {CONSOLE}"]
        passed = [
            fuzz(folder, API, "-H", f"X-Mesh-Browser: {'b' * 32}"),
            fuzz(folder, CONSOLE, *owner, "--exclude-path-regex", "^/api/(settings|leave)$"),
            # Alone, it cannot learn a network's id from another reply, and so leaves none.
            fuzz(folder, CONSOLE, *owner, "--include-path", "/api/leave"),
        ]
        # Most changes of settings restart the node, so only a request that reads them is checked.
        document = json.load(urlopen(f"{CONSOLE}/openapi.json"))
        body = document["paths"]["/api/settings"]["post"]["requestBody"]
        body["content"]["application/json"]["schema"] = {"const": {}}
        Path(folder, "openapi.json").write_text(json.dumps(document))
        only = ["--url", CONSOLE, "--include-path", "/api/settings", "--mode", "positive"]
        passed.append(fuzz(folder, folder, *owner, *only))
        status = json.load(urlopen(f"{CONSOLE}/api/status"))
    finally:
        node.terminate()
        node.wait()
    log.seek(0)
    assert "panicked" not in (text := log.read()), text
    assert status["ready"] and all(passed), passed
