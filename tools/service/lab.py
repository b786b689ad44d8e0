#!/usr/bin/env python3
"""Runs the commands of docs/guides/servers.md on six hosts, and restarts all six under load.

    tools/service/lab.py PROGRAM CADDY

Each host is a network namespace with a user and a systemd of its own. The hosts share one working
folder, which stands in for copying files. Needs root, and Debian's systemd and Prometheus.
"""

import http.client
import json
import os
import re
import shutil
import ssl
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

GUIDE = (Path(__file__).resolve().parents[2] / "docs/guides/servers.md").read_text()
ALERT_TESTS = Path(__file__).with_name("alerts.test.yml").read_text()
HOSTS = ["entry1", "entry2", "worker1", "worker2", "worker3", "worker4"]
SITE = "ai.lab.internal"
WORK = Path("/run/work")
ROOT_CERTIFICATE = WORK / "root.crt"
CGROUPS = [Path("/sys/fs/cgroup", it, "mesh-node-lab") for it in ("", "unified", "systemd")]
CLIENTS, STREAMS_MIN = 150, 1_000
# Each stream takes twenty seconds.
RATE, TOKENS = 2, 40
LOAD_SECONDS_MAX = 600


def blocks(language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```", GUIDE, re.DOTALL | re.MULTILINE)


def shell(script: str) -> None:
    subprocess.run(["bash", "-ec", script], check=True)


def wait_until(what: str, holds: Callable[[], bool]) -> None:
    for _ in range(300):
        if holds():
            return
        time.sleep(0.2)
    sys.exit(f"lab: timed out waiting for {what}")


class Host:
    def __init__(self, number: int, name: str) -> None:
        self.name, self.user, self.address = name, 4300 + number, f"10.114.0.{number}"
        shell(f"""
            ip netns add {name}
            ip link add {name} master lab up type veth peer eth0 netns {name}
            ip -n {name} address add {self.address}/24 dev eth0
            ip -n {name} link set eth0 up
            ip -n {name} link set lo up
            install -d -m 700 -o {self.user} /run/user/{self.user} /run/home/{name}
        """)
        groups = [it / name for it in CGROUPS if (it.parent / "cgroup.procs").exists()]
        enter = "".join(
            f"mkdir -p {it}; chown -R {self.user} {it}; echo $$ >{it}/cgroup.procs; "
            for it in groups
        )
        manager = self.command("exec /lib/systemd/systemd --user")
        subprocess.Popen(
            ["unshare", "-u", "bash", "-ec", f'{enter}hostname $0; exec "$@"', name, *manager]
        )
        wait_until("systemd", lambda: self.try_run("systemctl --user show-environment") is not None)

    def command(self, script: str, model: str = "builtin") -> list[str]:
        prefix = f"""
            nsenter --net=/run/netns/{self.name}
            setpriv --reuid {self.user} --regid {self.user} --clear-groups
            env -i HOME=/run/home/{self.name} PATH=/run/bin:/usr/bin:/bin MODEL={model}
            XDG_RUNTIME_DIR=/run/user/{self.user} CURL_CA_BUNDLE={ROOT_CERTIFICATE}
        """
        return [*prefix.split(), "bash", "-ec", script]

    def try_run(self, script: str) -> str | None:
        done = subprocess.run(self.command(script), capture_output=True, text=True, check=False)
        return done.stdout if done.returncode == 0 else None

    def run(self, script: str, model: str = "builtin") -> None:
        print(f"\n{self.name}$ {script.strip()}", flush=True)
        subprocess.run(self.command(script, model), check=True, timeout=180)


def make_hosts(program: str) -> dict[str, Host]:
    shell(f"""
        mount -t tmpfs tmpfs /run
        mkdir -p /run/systemd/system /run/bin
        mkdir -m 777 {WORK}
        ip link add lab up type bridge
        ip address add 10.114.0.100/24 dev lab
    """)
    shutil.copy(program, "/run/bin/mesh-node")
    shutil.copy(sys.argv[2], "/run/bin/caddy")
    os.chdir(WORK)
    hosts = {name: Host(number, name) for number, name in enumerate(HOSTS, 1)}
    names = "".join(f"{it.address} {it.name}\n" for it in hosts.values())
    Path("hosts").write_text(f"127.0.0.1 localhost\n{names}{hosts['entry1'].address} {SITE}\n")
    shell("mount --bind hosts /etc/hosts")
    return hosts


def start_daemons(host: Host) -> None:
    Path("Caddyfile").write_text("{\nskip_install_trust\n}\n" + blocks("caddyfile")[0])
    Path("prometheus.yml").write_text(blocks("yaml")[0] + "rule_files: [alerts.yml]\n")
    Path("alerts.yml").write_text(blocks("yaml")[1])
    Path("alerts.test.yml").write_text(ALERT_TESTS)
    shell("promtool test rules alerts.test.yml")
    shell(f"ip netns exec {host.name} sysctl -q net.ipv4.ip_unprivileged_port_start=0")
    for daemon in ("caddy run", "prometheus --config.file=prometheus.yml --storage.tsdb.path=db"):
        subprocess.Popen(host.command(f"exec {daemon}"), stderr=subprocess.DEVNULL)
    root = "~/.local/share/caddy/pki/authorities/local/root.crt"
    probe = f"install -m 644 {root} {ROOT_CERTIFICATE}; curl --fail https://{SITE}/readyz"
    wait_until("Caddy", lambda: host.try_run(probe) is not None)
    query = "curl --fail 'http://localhost:9090/api/v1/query?query=sum(up)'"
    wait_until("Prometheus to read both entries", lambda: '"2"]' in (host.try_run(query) or ""))


def stream(context: ssl.SSLContext) -> str:
    """Returns the answer's text, or what went wrong."""
    messages = [{"role": "user", "content": "Hello"}]
    body = {"model": "scripted", "messages": messages, "max_tokens": TOKENS, "seed": 7}
    key = Path("anna.key").read_text().strip()
    headers = {"Authorization": f"Bearer {key}", "Content-Type": "application/json"}
    connection = http.client.HTTPSConnection(SITE, context=context, timeout=60)
    try:
        connection.request(
            "POST", "/v1/chat/completions", json.dumps(body | {"stream": True}), headers
        )
        response = connection.getresponse()
        text = response.read().decode()
    except (OSError, http.client.HTTPException) as error:
        return f"failed: {error!r}"
    finally:
        connection.close()
    if '"finish_reason":"length"' not in text:
        return f"failed: {response.status} {text[-300:]}"
    events = [json.loads(it[6:]) for it in text.splitlines() if it.startswith("data: {")]
    return "".join(it["delta"].get("content") or "" for event in events for it in event["choices"])


def under_load(action: Callable[[], None]) -> list[str]:
    context, answers = ssl.create_default_context(cafile=ROOT_CERTIFICATE), list[str]()
    done, end = threading.Event(), time.monotonic() + LOAD_SECONDS_MAX

    def client(number: int) -> None:
        time.sleep(number / CLIENTS * TOKENS / RATE)
        while time.monotonic() < end and not (done.is_set() and len(answers) >= STREAMS_MIN):
            answers.append(stream(context))
            time.sleep(0.1)

    with ThreadPoolExecutor(CLIENTS) as pool:
        clients = pool.map(client, range(CLIENTS))
        try:
            time.sleep(5)
            action()
        finally:
            done.set()
        list(clients)
    return answers


def follow_guide(program: str) -> None:
    hosts = make_hosts(program)

    def run(block: str, model: str = "builtin") -> None:
        where, script = block.split("\n", 1)
        for name in where.removeprefix("# on ").split():
            hosts[name].run(script, model)

    *setup, first_request, restart = blocks("sh")
    for block in setup:
        run(block)
    start_daemons(hosts["entry1"])
    run(first_request)

    # No real model could write so many answers at once here.
    scripted = f'drain = "2min"\nengine = "scripted"\nmodels = ["scripted"]\nscripted_rate = {RATE}'
    for name in HOSTS[2:]:
        next(Path("/run/home", name).rglob("config.toml")).write_text(scripted)
        hosts[name].run(restart, "scripted")
    answers = under_load(lambda: run(restart, "scripted"))
    failed = [it for it in answers if it.startswith("failed")]
    print(f"\nlab: {len(failed)} of {len(answers)} streams were cut or refused", *set(failed))
    if failed or len(set(answers)) != 1 or len(answers) < STREAMS_MIN:
        sys.exit("lab: FAILED")


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    if os.environ.get("INSIDE_LAB"):
        follow_guide(sys.argv[1])
        return
    unshare = ["unshare", "--mount", "--pid", "--kill-child", "--mount-proc", "--net"]
    status = subprocess.call([*unshare, "env", "INSIDE_LAB=1", sys.executable, "-B", *sys.argv])
    for group in filter(Path.exists, CGROUPS):
        shell(f"find {group} -depth -type d -exec rmdir {{}} +")
    sys.exit(status)


if __name__ == "__main__":
    main()
