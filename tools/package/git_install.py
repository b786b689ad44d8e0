"""Installs HEAD with a plain `cargo install --git`: git_install.py TARGET MODEL.

That program and the archive of `make package` must then answer each other, on our kernels.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# A slow computer loads the model within a fraction of this.
WAIT_SECS = 300


def install(folder: Path, build: Path) -> Path:
    """Runs outside the clone and without the Makefile's variables, as a user would."""
    ours = ("CARGO_PROFILE", "CARGO_INCREMENTAL", "CMAKE_", "GGML_", "LLAMA_", "RUSTFLAGS", "MAKE")
    variables = {name: it for name, it in os.environ.items() if not name.startswith(ours)}
    command = ["cargo", "install", "--locked", "--git", ROOT.as_uri(), "mesh-node"]
    places = [f"--root={folder}", f"--target-dir={build}"]
    subprocess.run([*command, *places], cwd=folder, env=variables, check=True)
    return folder / "bin/mesh-node"


def run(node: list[str], *words: str) -> str:
    command = [*node, *words]
    return subprocess.check_output(command, stdin=subprocess.DEVNULL, text=True, timeout=WAIT_SECS)


@contextmanager
def serving(program: Path, *flags: str) -> Iterator[list[str]]:
    """Yields the start of a command line for a running node."""
    ports = [f"--{name}=127.0.0.1:0" for name in ("api", "console", "listen")]
    with tempfile.TemporaryDirectory() as home:
        node = [str(program), f"--home={home}"]
        command = [*node, "--json", "serve", *ports, *flags]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
            try:
                assert process.stdout and json.loads(process.stdout.readline())
                yield node
            finally:
                process.terminate()


def check(provider: Path, asker: Path, model: Path) -> None:
    with serving(provider, f"--model={model}") as server, serving(asker) as client:
        run(client, "join", run(server, "ticket", "new").strip())
        deadline = time.monotonic() + WAIT_SECS
        while model.stem not in run(client, "models"):
            assert time.monotonic() < deadline, run(server, "status")
            time.sleep(1)
        answer = run(client, "run", model.stem, "What is the capital of France?")
        assert "Paris" in answer, answer
        status, doctor = run(server, "status"), run(server, "doctor")
        assert "kernels mesh-node" in status, status
        assert "ok       build" in doctor, doctor
        print(f"ok  {provider} answers on our kernels: {answer.strip()}")


def main(target: Path, model: Path) -> None:
    system = "macos" if sys.platform == "darwin" else "linux"
    archives = list(target.glob(f"package/mesh-node-[0-9]*-{system}-*.tar.gz"))
    if not archives:
        sys.exit("There is no package. Run `make package` first.")
    with tempfile.TemporaryDirectory() as name:
        shutil.unpack_archive(max(archives, key=os.path.getmtime), name)
        (packaged,) = Path(name).glob("*/mesh-node")
        installed = install(Path(name), target / "git-install")
        check(installed, packaged, model)
        check(packaged, installed, model)


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]))
