"""Gets an answer of a package alone, and one over two nodes: try.py PACKAGES.

It takes the archive for the system that it runs on, in a folder with a space and an accent. On macOS
and Windows the system then runs the node, which `make service` tries for Linux; on Windows it is the
one that the installer has put there.
"""

import os
import pathlib
import platform
import shutil
import subprocess
import sys
import tempfile

from gpu import has_shaders, is_confined
from nodes import Node, answers, is_kept, sees_and_hears, until
from variants import try_variants


def kept(packages, program, folder):
    """The system runs it."""
    if sys.platform != "win32":
        version = program.parent.name.split("-")[2]
        shutil.copytree(program.parent, folder / "versions" / version)
        (folder / "versions/current").symlink_to(version)
        is_kept(Node([folder / "versions/current/mesh-node"], folder / "kept"))
        return
    (setup,) = packages.glob("*-setup.exe")
    subprocess.run([setup, "/S"], check=True)
    installed = pathlib.Path(os.environ["LOCALAPPDATA"], "Programs", "mesh-node")
    is_kept(Node([installed / "mesh-node.exe"], folder / "kept"))
    subprocess.run([installed / "uninstall.exe", "/S"], check=True)
    until("it is removed", lambda: not installed.exists())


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
            if sys.platform != "darwin" and platform.machine() in ("x86_64", "AMD64"):
                has_shaders(program.parent)
                is_confined(program, Node([program], folder / "gpu"))
            try_variants(program, folder)
        finally:
            for node in (client, server):
                if node.process:
                    node.process.kill()


if __name__ == "__main__":
    main()
