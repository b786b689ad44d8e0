"""Gets an answer of a package alone, and one over two nodes: try.py PACKAGES.

It takes the archive for the system that it runs on, in a folder with a space and an accent. On macOS
and Windows the system then runs the node, which `make service` tries for Linux; on Windows it is the
one that the installer has put there.
"""

import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

from nodes import Node, answers, is_kept, sees_and_hears, until


def kept(packages, program, folder):
    """The system runs it."""
    if sys.platform != "win32":
        is_kept(Node([program], folder / "kept"))
        return
    (setup,) = packages.glob("*-setup.exe")
    subprocess.run([setup, "/S"], check=True)
    installed = pathlib.Path(os.environ["LOCALAPPDATA"], "Programs", "mesh-node")
    is_kept(Node([installed / "mesh-node.exe"], folder / "kept"))
    subprocess.run([installed / "uninstall.exe", "/S"], check=True)
    until("it is removed", lambda: not installed.exists())


def variants(program, folder):
    """Each of llama.cpp's libraries for a kind of processor has our kernels, and computes with
    them if this processor can run it."""
    libraries = sorted(program.with_name("lib").glob("*ggml-cpu*"))
    assert libraries
    for library in libraries:
        assert b"mesh_kernel_choice" in library.read_bytes(), library.name
        shutil.move(library, folder)
    node, ran = Node([program], folder / "variants"), 0
    for library in libraries:
        shutil.move(folder / library.name, library)
        node.serve("--model=builtin", "--kernels=mesh-node")
        try:
            until("it loads", lambda: re.search("kernels|not served|failed", node.run("status")))
            found = re.search("kernels (mesh-node|llama.cpp)", node.run("status"))
            if found:
                lacks_avx2 = re.search("x64|sse42|bridge|piledriver", library.name)
                assert found[1] == ("llama.cpp" if lacks_avx2 else "mesh-node"), library.name
                assert node.ask()[0] == "PONG"
                ran += 1
            print(f"ok  {library.name}: {found[0] if found else 'not for this processor'}")
        finally:
            node.stop()
        shutil.move(library, folder)
    assert ran


def main():
    """Unpacks the archive and asks."""
    with tempfile.TemporaryDirectory(prefix="mesh nöde ") as folder:
        folder = pathlib.Path(folder)
        systems = {"win32": "windows-*.zip", "darwin": "macos-*.tar.gz", "linux": "linux-*.tar.gz"}
        (archive,) = pathlib.Path(sys.argv[1]).glob(f"mesh-node-*-{systems[sys.platform]}")
        shutil.unpack_archive(archive, folder)
        # It must do no harm where there is no such GPU.
        for module in pathlib.Path(sys.argv[1]).glob("mesh-node-cuda-*.tar.gz"):
            shutil.unpack_archive(module, folder)
        name = "mesh-node.exe" if sys.platform == "win32" else "mesh-node"
        (program,) = folder.glob(f"*/{name}")
        server, client = (Node([program], folder / name) for name in ("server", "client"))
        try:
            answers(server, client)
            print(server.run("doctor", may_fail=True))
            client.stop()
            if sys.platform == "linux":
                sees_and_hears(client, server, folder)
                print("ok  a picture and a recording over two nodes")
            server.stop()
            if sys.platform != "linux":
                kept(pathlib.Path(sys.argv[1]).resolve(), program, folder)
            variants(program, folder)
        finally:
            for node in (client, server):
                if node.process:
                    node.process.kill()


if __name__ == "__main__":
    main()
