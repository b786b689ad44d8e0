"""Installs and updates the real package in a clean Debian, and times a member's first answer.

unshare --net --mount python3 tools/release/test_clean_root.py PACKAGES ROOT

ROOT is a minimal Debian with curl. An overlay keeps it unchanged. MESH_MODELS names the folder of
the tests' models.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from test_release import PLATFORM, Fixture, run
from test_update import Computer, until

PACKAGES, ROOT = (Path(sys.argv.pop(1)).resolve() for _ in range(2))
(ARCHIVE,) = PACKAGES.glob(f"mesh-node-[0-9]*-{PLATFORM}.tar.gz")
# The release workflow tests on another machine than it builds on, and has only the archive there.
FOLDER = tempfile.TemporaryDirectory()
UNPACKED = Path(FOLDER.name, ARCHIVE.name.removesuffix(".tar.gz"))
CONTENTS = {"program": UNPACKED / "mesh-node", "lib": UNPACKED / "lib"}
USER = {"HOME": "/anna", "PATH": "/anna/.local/bin:/usr/bin:/bin"}
CERTIFICATES = Path("etc/ssl/certs/ca-certificates.crt")
# The tokens that end an answer of SmolLM2.
NO_END = {"0": -100, "2": -100}
QUESTION = ["run", "builtin", "Reply with exactly one word: PONG"]


class CleanRoot(Fixture):
    def mount(self, *arguments):
        self.succeeds(run("mount", *arguments))
        self.addCleanup(run, "umount", "--lazy", arguments[-1])

    def clean_system(self):
        """Returns the prefix of commands that an ordinary user runs there."""
        root, changes, work = (self.top / it for it in ("root", "changes", "work"))
        for folder in (root, changes, work):
            folder.mkdir()
        layers = f"lowerdir={ROOT},upperdir={changes},workdir={work}"
        self.mount("-t", "overlay", "-o", layers, "overlay", root)
        self.mount("-t", "proc", "proc", root / "proc")
        self.mount("--rbind", "/dev", root / "dev")
        self.succeeds(run("chroot", root, "useradd", "--create-home", "--home=/anna", "anna"))
        within = [shutil.which("chroot"), "--userspec=anna:anna", root]
        self.addCleanup(run, *within, "mesh-node", "stop", env=USER)
        return within

    def invitation(self, member):
        ports = [f"--{name}=127.0.0.1:0" for name in ("api", "console", "listen")]
        serve = [*member, "serve", "--model=builtin", *ports]
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
        process = self.enterContext(subprocess.Popen(serve, **pipes))
        self.addCleanup(process.terminate)
        process.stdout.readline()
        return json.loads(self.succeeds(run(*member, "invite", "anna")))["link"]

    def test_one_line_leads_to_an_answer_from_a_member(self):
        version = UNPACKED.name.split("-")[2]
        (self.top / version).mkdir()
        shutil.copy(ARCHIVE, self.top / version)
        self.succeeds(self.publish(version))
        member = [UNPACKED / "mesh-node", "--home", self.top / "member", "--json"]
        invitation, within = self.invitation(member), self.clean_system()

        start = time.monotonic()
        self.succeeds(self.install(invitation, version=version, within=within, user=USER))
        answer = self.succeeds(run(*within, "mesh-node", *QUESTION, env=USER))
        seconds, size = time.monotonic() - start, ARCHIVE.stat().st_size >> 20
        print(f"{seconds:.1f} s from the install line to the answer, with {size} MiB on loopback")
        self.assertIn("PONG", answer)
        self.assertIn(version, self.succeeds(run(*within, "mesh-relay", "--version", env=USER)))
        until(lambda: json.loads(run(*member, "usage", "--by=model").stdout)["usage"])

    def test_updated_package_uses_its_own_libraries(self):
        self.release(**CONTENTS)
        within = self.clean_system()
        self.succeeds(self.install(within=within, user=USER))

        def node(*arguments):
            return self.succeeds(run(*within, "mesh-node", *arguments, env=USER))

        node("config", "set", "models", "builtin")
        node("open")
        self.assertIn("PONG", node(*QUESTION))
        self.release("0.7.1", **CONTENTS)
        # Real releases come over HTTPS, so the updater always loads the system's certificates.
        (self.top / "root" / CERTIFICATES).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(Path("/") / CERTIFICATES, self.top / "root" / CERTIFICATES)
        node("update")
        shutil.rmtree(self.top / "root/anna/.local/lib/mesh-node/0.6.0")
        self.assertEqual(json.loads(node("--json", "status"))["version"], "0.7.1")
        node("models", "unload", "builtin")
        self.assertIn("PONG", node(*QUESTION))


class RealModel(Fixture):
    """Two computers serve SmolLM2, and a third only asks."""

    def setUp(self):
        super().setUp()
        self.release(**CONTENTS)
        self.anna, self.ben, self.carl = (Computer(self, it) for it in ("anna", "ben", "carl"))
        model = [f"--model={os.environ['MESH_MODELS']}/smol.gguf", "--threads=1"]
        self.anna.start(models=model)
        join = ["--join", self.anna.out("ticket", "new").strip()]
        self.ben.start(*join, models=model)
        self.carl.start(*join, models=())
        until(lambda: self.providers() == 2)
        self.release("0.7.1", **CONTENTS)

    def ask(self, computer, tokens=10, sentences=1):
        messages = [{"role": "user", "content": "The quick brown fox jumps. " * sentences}]
        return computer.ask(tokens, "smol", messages=messages, logit_bias=NO_END)

    def providers(self):
        return sum(it["fresh"] and bool(it["models"]) for it in self.carl.status()["peers"])

    def test_member_gets_every_answer_while_both_providers_update(self):
        providers, done, answers = (self.anna, self.ben), threading.Event(), []

        def load(tokens, sentences):
            while not done.is_set():
                answers.append(self.ask(self.carl, tokens, sentences))

        with ThreadPoolExecutor() as pool:
            # The last prompt has about 3,000 tokens.
            sizes = [(10, 1), (10, 1), (500, 1), (500, 500)]
            clients = [pool.submit(load, *it) for it in sizes]
            try:
                for it in providers:
                    it.out("config", "set", "auto_update", "install")
                until(lambda: all(it.running() == "0.7.1" for it in providers), seconds=600)
                until(lambda: self.providers() == 2)
            finally:
                done.set()
        for it in clients:
            it.result()
        self.assertEqual(set(answers), {True})
        print(f"{len(answers)} whole answers")

    def assert_whole_answer(self):
        """Waits until Carl's request is accepted."""
        answers = []
        until(lambda: answers.append(self.ask(self.carl)) or answers[-1] is not None)
        self.assertTrue(answers[-1])

    def assert_refused(self, reason):
        self.assertIsNone(self.ask(self.carl))
        self.assertIn(reason, self.carl.run("run", "smol", "Hello").stderr)

    def test_paused_provider_stays_paused(self):
        self.ben.out("stop")
        self.anna.out("pause")
        self.anna.out("update")
        self.assertEqual(self.anna.running(), "0.7.1")
        until(lambda: "0.7.1" in [it["version"] for it in self.carl.status()["peers"]])
        self.assertTrue(self.ask(self.anna))
        self.assert_refused("no member offers it")
        self.anna.out("resume")
        self.assert_whole_answer()

    def test_daily_limit_counts_requests_from_before_the_update(self):
        # The count begins again at 0:00 UTC.
        until(lambda: -time.time() % 86_400 > 180, seconds=200)
        self.ben.out("stop")
        self.anna.out("limit", "--requests-per-day=2")
        self.assert_whole_answer()
        self.anna.out("update")
        self.assert_whole_answer()
        self.assert_refused("limit")


if __name__ == "__main__":
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    subprocess.run(["tar", "-xzf", ARCHIVE, "-C", FOLDER.name], check=True)
    unittest.main()
