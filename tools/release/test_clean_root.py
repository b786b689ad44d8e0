"""Installs and updates the real package in a clean Debian, and times a member's first answer.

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
(ARCHIVE,) = PACKAGES.glob(f"mesh-node-[0-9]*-{PLATFORM}.tar.gz")
UNPACKED = PACKAGES / ARCHIVE.name.removesuffix(".tar.gz")
USER = {"HOME": "/anna", "PATH": "/anna/.local/bin:/usr/bin:/bin"}
CERTIFICATES = Path("etc/ssl/certs/ca-certificates.crt")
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
        until(lambda: json.loads(run(*member, "usage", "--by=model").stdout)["usage"])

    def test_updated_package_uses_its_own_libraries(self):
        contents = {"program": UNPACKED / "mesh-node", "lib": UNPACKED / "lib"}
        self.release(**contents)
        within = self.clean_system()
        self.succeeds(self.install(within=within, user=USER))

        def node(*arguments):
            return self.succeeds(run(*within, "mesh-node", *arguments, env=USER))

        node("config", "set", "models", "builtin")
        node("open")
        self.assertIn("PONG", node(*QUESTION))
        self.release("0.6.1", **contents)
        # Real releases come over HTTPS, so the updater always loads the system's certificates.
        (self.top / "root" / CERTIFICATES).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(Path("/") / CERTIFICATES, self.top / "root" / CERTIFICATES)
        node("update")
        shutil.rmtree(self.top / "root/anna/.local/lib/mesh-node/0.6.0")
        self.assertEqual(json.loads(node("--json", "status"))["version"], "0.6.1")
        node("models", "unload", "builtin")
        self.assertIn("PONG", node(*QUESTION))


if __name__ == "__main__":
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    unittest.main()
