"""The Debian package in a root that has nothing else: debian.py PACKAGES ROOT.

`debootstrap` makes the root, without a compiler, and apt installs the package there. Needs root and
Debian's debootstrap.
"""

import os
import pathlib
import subprocess
import sys

from nodes import Node, answers

MIRROR = "http://deb.debian.org/debian"


def install(package, root):
    """A root with the package, and with what that depends on."""
    if not (root / "bin").exists():
        subprocess.run(["debootstrap", "--variant=minbase", "bookworm", root, MIRROR], check=True)
    (root / "mesh-node.deb").write_bytes(package.read_bytes())
    quiet = ["apt-get", "install", "--yes", "--quiet", "--reinstall", "--no-install-recommends"]
    environment = {"DEBIAN_FRONTEND": "noninteractive", "PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}
    command = ["chroot", root, *quiet, "/mesh-node.deb"]
    subprocess.run(command, check=True, env=environment, stdout=subprocess.DEVNULL)


def main():
    """Installs it, then asks it in a network namespace of its own."""
    packages, root = (pathlib.Path(path).resolve() for path in sys.argv[1:])
    if "MESH_DEBIAN_APART" not in os.environ:
        (package,) = packages.glob("mesh-node_*.deb")
        install(package, root)
        inside = os.environ | {"MESH_DEBIAN_APART": "1"}
        apart = ["unshare", "--net", "--mount", sys.executable, *sys.argv]
        sys.exit(subprocess.run(apart, env=inside, check=False).returncode)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    # The engine's process is started by its path there.
    subprocess.run(["mount", "-t", "proc", "proc", root / "proc"], check=True)
    program = ["chroot", root, "mesh-node"]
    server, client = Node(program, "/srv/server"), Node(program, "/srv/client")
    try:
        answers(server, client)
        subprocess.run(["chroot", root, "mesh-relay", "--version"], check=True)
        for path in ("usr/share/man/man1/mesh-node-serve.1.gz", "usr/share/doc/mesh-node/copyright"):
            assert (root / path).exists(), path
    finally:
        for node in (client, server):
            if node.process:
                node.process.kill()


if __name__ == "__main__":
    main()
