"""Follows docs/guides/containers.md with Podman, which needs no daemon.

unshare --net --mount python3 tools/container/test_container.py FOLDER
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from pathlib import Path

GUIDES = Path(__file__).resolve().parents[2] / "docs/guides"
(IMAGE,) = Path(sys.argv[1]).resolve().glob("mesh-node-image-*.tar.gz")
# Podman's default ulimits can exceed those of the machine, and crun refuses hybrid cgroups.
CONFIG = """[containers]
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
[engine]
runtime = "runc"
"""
STORAGE = '[storage]\ndriver = "vfs"\ngraphroot = "{0}/store"\nrunroot = "{0}/run"\n'
NODES = ["mesh_entry_1", "mesh_worker1_1", "mesh_worker2_1"]


def sh(line):
    done = subprocess.run(line, shell=True, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{line}: {done.stdout}{done.stderr}"
    return done.stdout


def until(is_done):
    end = time.monotonic() + 120
    while not is_done():
        assert time.monotonic() < end, "timed out"
        time.sleep(0.5)


def is_healthy(node):
    command = ["podman", "healthcheck", "run", node]
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


def follow_the_guide():
    block = (GUIDES / "containers.md").read_text().split("```sh\n")[1].split("```")[0]
    for line in block.splitlines():
        line = line.replace("mesh-node-image-VERSION-x86_64.tar.gz", str(IMAGE))
        sh(line.replace("docker compose", "podman-compose").replace("docker", "podman"))
        if line.endswith("up -d entry"):
            until(lambda: is_healthy(NODES[0]))
    until(lambda: all(map(is_healthy, NODES)))


def post(text, key, **more):
    body = {"model": "builtin", "messages": [{"role": "user", "content": text}]} | more
    headers = {"Authorization": f"Bearer {key}", "Content-Type": "application/json"}
    url = "http://127.0.0.1:9338/v1/chat/completions"
    request = urllib.request.Request(url, json.dumps(body).encode(), headers)
    try:
        return urllib.request.urlopen(request, timeout=60)
    except urllib.error.HTTPError as error:
        return error


def status(node):
    return json.loads(sh(f"podman exec {node} mesh-node --json status"))


def has_both_workers():
    return sum(bool(it["fresh"] and it["models"]) for it in status(NODES[0])["peers"]) == 2


def check():
    follow_the_guide()
    key, pong = Path("anna.key").read_text().strip(), "Reply with exactly one word: PONG"
    until(has_both_workers)
    assert "PONG" in post(pong, key).read().decode()
    assert post(pong, "wrong").status == 401
    worker = f"podman exec {NODES[1]}"
    assert sh(f"{worker} id -u") == "10001\n"
    doctor = sh(f"{worker} mesh-node doctor")
    assert "writes none, opens no connection, and starts no program" in doctor, doctor
    for peer in status(NODES[0])["peers"]:
        assert peer["hardware"][1] == "1 GiB memory", peer
    assert "threads = 1" in sh(f"{worker} mesh-node config show")

    before = [status(it)["node"] for it in NODES]
    sh(f"podman kill --signal TERM {NODES[0]}")
    assert not is_healthy(NODES[0])
    assert "PONG" in post(pong, key).read().decode(), "a draining node still answers"
    sh("podman-compose stop")
    assert sh(f"podman inspect -f '{{{{.State.ExitCode}}}}' {' '.join(NODES)}").split() == ["0"] * 3
    sh("podman-compose down && podman-compose up -d")
    until(lambda: all(map(is_healthy, NODES)) and has_both_workers())
    assert [status(it)["node"] for it in NODES] == before
    assert "PONG" in post(pong, key).read().decode()


with tempfile.TemporaryDirectory() as top:
    Path(top, "mesh").mkdir()
    os.chdir(Path(top, "mesh"))
    shutil.copy(GUIDES / "compose.yaml", ".")
    for variable, text in [("CONF", CONFIG), ("STORAGE_CONF", STORAGE.format(top))]:
        Path(top, variable).write_text(text)
        os.environ[f"CONTAINERS_{variable}"] = f"{top}/{variable}"
    os.environ |= {"WORKER_CPUS": "1", "WORKER_MEMORY": "1g"}
    sh("ip link set lo up && ip address add 192.0.2.1/24 dev lo")
    try:
        check()
    finally:
        sh("podman rm --all --force --time 0")
print("container: ok")
