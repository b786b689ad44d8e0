"""Installs the real package in a clean Debian, and prints how long a member's first answer took.

unshare --net --mount python3 tools/release/test_clean_root.py PACKAGES ROOT

ROOT is a minimal Debian with curl. An overlay keeps it unchanged.
"""

import json
import shutil
import subprocess
import sys
import time
import unittest
from pathlib import Path

from test_release import PLATFORM, Fixture, run
from test_update import until

PACKAGES, ROOT = (Path(sys.argv.pop(1)).resolve() for _ in range(2))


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
        return [shutil.which("chroot"), "--userspec=anna:anna", root]

    def invitation(self, member):
        ports = [f"--{name}=127.0.0.1:0" for name in ("api", "console", "listen")]
        serve = [*member, "serve", "--model=builtin", *ports]
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
        process = self.enterContext(subprocess.Popen(serve, **pipes))
        self.addCleanup(process.terminate)
        process.stdout.readline()
        return json.loads(self.succeeds(run(*member, "invite", "anna")))["link"]

    def test_one_line_leads_to_an_answer_from_a_member(self):
        (archive,) = PACKAGES.glob(f"mesh-node-[0-9]*-{PLATFORM}.tar.gz")
        name = archive.name.removesuffix(".tar.gz")
        version = name.split("-")[2]
        (self.top / version).mkdir()
        shutil.copy(archive, self.top / version)
        self.succeeds(self.publish(version))
        member = [PACKAGES / name / "mesh-node", "--home", self.top / "member", "--json"]
        invitation, within = self.invitation(member), self.clean_system()
        user = {"HOME": "/anna", "PATH": "/anna/.local/bin:/usr/bin:/bin"}
        self.addCleanup(run, *within, "mesh-node", "stop", env=user)

        start = time.monotonic()
        self.succeeds(self.install(invitation, version=version, within=within, user=user))
        question = ["run", "builtin", "Reply with exactly one word: PONG"]
        answer = self.succeeds(run(*within, "mesh-node", *question, env=user))
        seconds, size = time.monotonic() - start, archive.stat().st_size >> 20
        print(f"{seconds:.1f} s from the install line to the answer, with {size} MiB on loopback")
        self.assertIn("PONG", answer)
        until(lambda: json.loads(run(*member, "usage", "--by=model").stdout)["usage"])


if __name__ == "__main__":
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    unittest.main()
