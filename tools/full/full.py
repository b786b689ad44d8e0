"""Runs every check of the Makefile that this machine can run, and prints a table of the results.

A failure does not stop it. Until all have passed, the next run continues with those that have not.
"""

import argparse
import json
import os
import platform
import re
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

# One CUDA architecture takes half an hour, and all of them take five hours.
VARIABLES = ["GPUS=86-real"]
# No check takes half as long on two slow cores. One that hangs must not hold up the rest.
TIME_LIMIT = "8h"


class Result(NamedTuple):
    state: str
    seconds: int
    note: str


def resolves(host: str) -> bool:
    try:
        return bool(socket.getaddrinfo(host, 443))
    except OSError:
        return False


def is_debian_12() -> bool:
    file = Path("/etc/debian_version")
    return file.exists() and file.read_text().startswith("12") and platform.machine() == "x86_64"


def can_package() -> bool:
    return platform.system() == "Darwin" or (os.geteuid() == 0 and bool(shutil.which("apt-get")))


def exists(variable: str, default: str) -> bool:
    return Path(os.environ.get(variable, f"../shared/{default}")).exists()


def has_model(variable: str, path: str) -> bool:
    """Whether a variable names a model's file, or the hub offers it."""
    if Path(os.environ.get(variable, "")).is_file():
        return True
    ask = ["curl", "-fsIL", "--max-time", "30", f"https://huggingface.co/{path}"]
    return subprocess.call(ask, stdout=subprocess.DEVNULL) == 0


def can_target_windows() -> bool:
    listed = ["rustup", "target", "list", "--installed"]
    if not shutil.which("rustup"):
        return False
    return b"windows-gnu" in subprocess.check_output(listed) or resolves("static.rust-lang.org")


DENSE = "ggml-org/SmolLM3-3B-GGUF/resolve/main/SmolLM3-Q4_K_M.gguf"
LARGE = "HuggingFaceTB/SmolLM2-1.7B-Instruct-GGUF/resolve/main/smollm2-1.7b-instruct-q4_k_m.gguf"

NEEDS: dict[str, tuple[str, Callable[[], bool]]] = {
    "root": ("root", lambda: os.geteuid() == 0),
    "linux": ("Linux", lambda: platform.system() == "Linux"),
    "debian12": ("Debian 12 on x86-64", is_debian_12),
    "micromamba": ("micromamba", lambda: bool(shutil.which("micromamba"))),
    "nextest": ("cargo-nextest", lambda: bool(shutil.which("cargo-nextest"))),
    "packaging": ("macOS, or apt as root", can_package),
    "github": ("access to GitHub", lambda: resolves("github.com")),
    "rust-windows": ("Rust's target for Windows", can_target_windows),
    "dense": ("SmolLM3-3B from the hub or in DENSE", lambda: has_model("DENSE", DENSE)),
    "large": ("SmolLM2-1.7B from the hub or in LARGE", lambda: has_model("LARGE", LARGE)),
    "releases": ("the released homes in RELEASED", lambda: exists("RELEASED", "released")),
    "xquad": ("xquad.en.json in XQUAD", lambda: exists("XQUAD", "inputs/xquad.en.json")),
}


def checks(makefile: str) -> dict[str, list[str]]:
    """The targets of the groups named "Checks", each with what it needs."""
    groups = "\n".join(it for it in makefile.split("\n##@ ") if it.startswith("Checks"))
    found = re.findall(r"^([a-z-]+):.*## [^[\n]*(?:\[(.*)\])?$", groups, re.MULTILINE)
    return {target: needs.split() for target, needs in found}


def run(target: str, log: Path) -> Result:
    print(f"make {target} > {log}", flush=True)
    describe = ["git", "describe", "--always", "--dirty"]
    commit = subprocess.run(describe, capture_output=True, text=True, check=False).stdout.strip()
    limit = ["timeout", "--foreground", TIME_LIMIT] if shutil.which("timeout") else []
    command, begun = [*limit, "make", target, *VARIABLES], time.monotonic()
    with log.open("wb") as output:
        status = subprocess.call(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    seconds = round(time.monotonic() - begun)
    return Result("FAILED", seconds, str(log)) if status else Result("passed", seconds, commit)


def main() -> int:
    targets = checks(Path("Makefile").read_text())
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, help="for the logs and the results so far")
    parser.add_argument("--restart", action="store_true", help="forget an unfinished run")
    for flag in "--only", "--skip":
        parser.add_argument(flag, nargs="*", default=[], choices=targets)
    options = parser.parse_args()
    options.folder.mkdir(parents=True, exist_ok=True)
    file = options.folder / "results.json"
    saved = json.loads(file.read_text()) if file.exists() and not options.restart else {}
    results = {target: Result(*saved.get(target, ["not run", 0, ""])) for target in targets}
    for target, needs in targets.items():
        is_wanted = target in (options.only or targets) and target not in options.skip
        if not is_wanted or (results[target].state == "passed" and not options.only):
            continue
        if missing := [name for name, has in (NEEDS[it] for it in needs) if not has()]:
            results[target] = Result("skipped", 0, f"needs {' and '.join(missing)}")
        else:
            results[target] = run(target, options.folder / f"{target}.log")
        file.with_suffix(".part").write_text(json.dumps(results))
        file.with_suffix(".part").replace(file)
    print(f"\n{'check':<14}{'result':<9}{'seconds':>7}  commit, log or reason")
    for target, (state, seconds, note) in results.items():
        print(f"{target:<14}{state:<9}{seconds or '':>7}  {note}".rstrip())
    states = {it.state for target, it in results.items() if target not in options.skip}
    if states <= {"passed", "skipped"}:
        file.unlink(missing_ok=True)
    return int("FAILED" in states)


if __name__ == "__main__":
    sys.exit(main())
