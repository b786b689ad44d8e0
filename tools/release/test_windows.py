"""Updates a Windows node under Wine, from a server on loopback. All versions are the same program.

unshare --map-root-user --net --mount python3 tools/release/test_windows.py FOLDER

FOLDER has mesh-node.exe, mesh-node-background.exe and their libraries.
"""

import json
import os
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from test_release import HERE, Fixture, run
from test_update import PORTS, QUIET, Computer, until

FOLDER = Path(sys.argv.pop(1)).resolve()
COMPILER = "x86_64-w64-mingw32-gcc-posix"


def processes(word):
    """The Windows programs with this argument, by their paths."""
    found = {}
    for entry in Path("/proc").glob("[0-9]*/cmdline"):
        words = run("cat", entry, errors="replace").stdout.split("\0")
        if words[0].endswith("mesh-node.exe") and word in words:
            found[int(entry.parent.name)] = words[0]
    return found


class WindowsComputer(Computer):
    def __init__(self, test):
        self.test, self.port, self.user = test, next(PORTS), os.environ
        self.folder, self.data = test.top / "Jörg's programs", test.top / "data"
        self.root = self.folder / "updates"
        test.assemble("0.6.0", self.folder)

    def command(self, arguments, program="mesh-node.exe"):
        return ["wine", self.folder / program, "--home", f"Z:{self.data}", *arguments]

    def current(self):
        file = self.root / "current"
        return file.read_text() if file.exists() else "0.6.0"

    def running(self):
        return self.status()["version"]


class Windows(Fixture):
    def assemble(self, version, folder):
        (folder / "lib").mkdir(parents=True)
        for file in [*FOLDER.glob("mesh-node*.exe"), *FOLDER.glob("*.dll")]:
            shutil.copy(file, folder)
        # Windows has this library, and Debian's Wine does not.
        missing = [HERE / "../windows/bcryptprimitives.c", "-ladvapi32"]
        self.succeeds(run(COMPILER, "-shared", "-o", folder / "bcryptprimitives.dll", *missing))
        about = [sys.executable, "-B", HERE / "inputs.py", version, "windows", "x86_64"]
        (folder / "release.json").write_text(self.succeeds(run(*about, env=self.maintainer)))

    def package(self, version, source=None):
        """`source` is C code that replaces the program."""
        name = f"mesh-node-{version}-windows-x86_64"
        self.assemble(version, self.top / name)
        if source:
            program = self.top / name / "mesh-node.exe"
            self.succeeds(run(COMPILER, "-x", "c", "-o", program, "-", input=source))
        (self.top / version).mkdir()
        with tarfile.open(self.top / version / f"{name}.tar.gz", "w:gz", compresslevel=0) as tar:
            tar.add(self.top / name, name)

    def setUp(self):
        super().setUp()
        self.addCleanup(self.kill_node)
        # Wine can deadlock if two threads of a program wait for the desktop to start. A window
        # keeps it running.
        window = self.enterContext(subprocess.Popen(["wine", "notepad"], **QUIET))
        self.addCleanup(window.kill)
        self.it = WindowsComputer(self)
        self.it.start()
        self.it.out("prompts", "add", "--name", "Tutor", "--system", "Explain")
        self.identity = self.it.out("identity", "show")

    def kill_node(self):
        for word in ("serve", "update"):
            for number in processes(word):
                run("kill", "-KILL", number)
        until(lambda: not processes("serve"))

    def assert_serves(self, version):
        self.assertEqual((self.it.current(), self.it.running()), (version, version))
        self.assertEqual(self.it.out("identity", "show"), self.identity)
        self.assertIn("Tutor", self.it.out("prompts", "list"))
        self.assertTrue(self.it.ask(4))

    def test_running_answer_ends_and_the_first_program_runs_each_later_one(self):
        it = self.it
        self.release("0.6.1")
        with ThreadPoolExecutor() as pool:
            answer = pool.submit(it.ask, 1_000)
            until(lambda: "running 1" in it.out("status"))
            self.assertIn("Updated mesh-node to 0.6.1", it.out("update"))
            self.assertTrue(answer.result())
        self.assert_serves("0.6.1")
        self.release("0.6.2")
        it.out("config", "set", "auto_update", "install")
        until(lambda: it.status().get("version") == "0.6.2", seconds=120)
        self.fails(it.run("no-such-command"), "no-such-command")
        self.assertEqual(json.loads(it.out("--json", "update"))["version"], "0.6.2")
        it.out("stop")
        self.assertEqual(it.process.wait(30), 0)
        it.start()
        self.assert_serves("0.6.2")
        it.out("stop")
        self.release("0.6.3")
        it.out("update")
        left = [".lock", "0.6.2", "0.6.3", "current", "running"]
        self.assertEqual(sorted(os.listdir(it.root)), left)

    def test_service_restarts_the_new_version_and_can_end_it(self):
        it = self.it
        self.release("0.6.1")
        it.out("update")
        it.out("stop")
        serve = ["serve", "--engine=scripted", "--model=scripted", f"--api=127.0.0.1:{it.port}"]
        service = subprocess.Popen(it.command(serve, "mesh-node-background.exe"), **QUIET)
        self.addCleanup(service.kill)
        for is_victim in (lambda path: "running" in path, lambda path: "updates" not in path):
            until(it.is_ready)
            before = processes("serve")
            (victim,) = (number for number, path in before.items() if is_victim(path))
            # To Wine, a process that Linux kills in another way may have ended well.
            os.kill(victim, signal.SIGABRT)
            until(lambda before=before: not before.keys() & processes("serve").keys())
        until(it.is_ready)
        self.assert_serves("0.6.1")
        subprocess.run(["wine", "wineboot", "--end-session"], check=True, timeout=120, **QUIET)
        self.assertEqual(service.wait(30), 0)

    def test_old_version_returns_if_the_new_one_crashes(self):
        self.release("0.6.1", source="int main(void) { __builtin_abort(); }")
        self.fails(self.it.run("update"), "does not work on this computer")
        self.assert_serves("0.6.0")

    def test_kill_at_each_step_leaves_a_node_that_starts(self):
        it = self.it
        # A large file keeps the snapshot going for long enough.
        (it.data / "imported").mkdir()
        (it.data / "imported/large").write_bytes(bytes(500 << 20))
        self.release("0.6.1")
        downloading, trial = threading.Event(), it.data / "exports/trial"
        self.server.before_get = lambda path: path.endswith(".gz") and downloading.set()
        for step, has_begun in {
            "download": downloading.is_set,
            "unpack": (it.root / ".update/mesh-node-0.6.1-windows-x86_64").exists,
            "drain": lambda: not it.is_ready(),
            "snapshot": (trial / "home/imported").exists,
            "trial": (trial / "home/lock").exists,
            "switch": lambda: it.current() == "0.6.1",
        }.items():
            with self.subTest(step):
                (node,) = (at for at, path in processes("serve").items() if "running" in path)
                it.spawn("update")
                until(has_begun, step=0.001)
                os.kill(node, signal.SIGKILL)
                self.kill_node()
                it.start()
                self.assert_serves("0.6.1" if step == "switch" else "0.6.0")


if __name__ == "__main__":
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    # To Wine, a folder that only its user can read is private.
    os.umask(0o077)
    with tempfile.TemporaryDirectory() as prefix:
        os.environ |= {"WINEPREFIX": prefix, "WINEDEBUG": "-all", "USER": "root"}
        os.environ |= {"LC_ALL": "C.UTF-8", "DISPLAY": ""}
        # Without a graphics driver, no program is told that its session ends.
        drivers = ["wine", "reg", "add", r"HKCU\Software\Wine\Drivers", "/f"]
        subprocess.run([*drivers, "/v", "Graphics", "/d", "null"], check=True, **QUIET)
        subprocess.run(["wineserver", "-w"], check=True)
        # Wine's own processes would otherwise hold the first command's output open.
        subprocess.run(["wineserver", "-p"], check=True)
        subprocess.run(["wineboot"], check=True, **QUIET)
        try:
            unittest.main()
        finally:
            subprocess.run(["wineserver", "-k"], check=False)
            subprocess.run(["wineserver", "-w"], check=False)
