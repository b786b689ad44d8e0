"""Adds the installer and the signed manifest to a folder of packages.

    sign.py FOLDER VERSION SECRET_KEY_FILE

RELEASE_URL is the address of the releases, RELEASE_KEY is their public minisign key, and
RELEASE_NEXT_KEY is the key that may replace it. RELEASE_TAGS lists the published releases. Run
it again when a package is added.
"""

import hashlib
import json
import os
import re
import subprocess
import sys
from pathlib import Path
from typing import TypedDict

from inputs import public_key, release_url

INSTALLER = "install.sh"
MANIFEST = "manifest.json"
SIGNATURE = f"{MANIFEST}.minisig"
VERSION = r"\d+\.\d+\.\d+"


class File(TypedDict):
    size: int
    sha256: str


def describe(file: Path) -> File:
    with file.open("rb") as opened:
        digest = hashlib.file_digest(opened, "sha256")
    return {"size": file.stat().st_size, "sha256": digest.hexdigest()}


def packages(folder: Path, version: str) -> dict[str, File]:
    names = {it.name for it in folder.iterdir()} - {INSTALLER, MANIFEST, SIGNATURE}
    for name in names:
        if not re.fullmatch(rf"mesh-[a-z-]+[-_]{re.escape(version)}[-_][\w.-]+", name, re.ASCII):
            sys.exit(
                f"{name} is not a package of version {version}. Does the tag match Cargo.toml?"
            )
    if not any(it.startswith(f"mesh-node-{version}-") for it in names):
        sys.exit(f"{folder} has no package of mesh-node itself, so there is nothing to release.")
    return {name: describe(folder / name) for name in sorted(names)}


def previous_installer(url: str, version: str) -> str:
    def number(text: str) -> list[int]:
        return [int(it) for it in text.split(".")]

    tags = os.environ.get("RELEASE_TAGS", "").split()
    versions = [it[1:] for it in tags if re.fullmatch(f"v{VERSION}", it, re.ASCII)]
    earlier = [it for it in versions if number(it) < number(version)]
    return f"{url}/download/v{max(earlier, key=number)}/{INSTALLER}" if earlier else ""


def installer(url: str, version: str, files: dict[str, File]) -> str:
    archives = {name: it for name, it in files.items() if name.endswith(".tar.gz")}
    lines = [f"{name} {it['size']} {it['sha256']}" for name, it in archives.items()]
    script = Path(__file__).with_name(INSTALLER).read_text()
    script = script.replace("@VERSION@", version).replace("@URL@", f"{url}/download/v{version}")
    script = script.replace("@PREVIOUS@", previous_installer(url, version))
    return script.replace("@PACKAGES@", "\n".join(lines))


def sign(folder: Path, version: str, secret: str) -> None:
    url, key, next_key = release_url(), public_key("RELEASE_KEY"), public_key("RELEASE_NEXT_KEY")
    if not re.fullmatch(VERSION, version, re.ASCII):
        sys.exit(f'"{version}" is not a version such as 0.6.0.')
    files = packages(folder, version)
    (folder / INSTALLER).write_text(installer(url, version, files))
    files[INSTALLER] = describe(folder / INSTALLER)
    manifest = folder / MANIFEST
    content = {"format": 1, "version": version, "next_key": next_key, "files": files}
    manifest.write_text(json.dumps(content, indent=2) + "\n")
    signing = ["minisign", "-S", "-s", secret, "-t", f"mesh-node {version}", "-m", str(manifest)]
    checking = ["minisign", "-V", "-q", "-P", key, "-m", str(manifest)]
    if any(subprocess.run(it, check=False).returncode for it in (signing, checking)):
        (folder / SIGNATURE).unlink(missing_ok=True)
        sys.exit("The manifest was not signed. The secret key must belong to RELEASE_KEY.")


if __name__ == "__main__":
    match sys.argv[1:]:
        case [folder, version, secret]:
            sign(Path(folder), version, secret)
        case _:
            sys.exit(__doc__)
