"""Prints the release.json of a package, which tells its program where to find updates.

    inputs.py VERSION SYSTEM ARCHITECTURE [apt | container]

RELEASE_URL is the address of the releases, and RELEASE_KEY is their public minisign key. The last
argument names what owns the package's files, if it is not the user.
"""

import json
import os
import re
import sys

# These values go into a shell script, so they have no quotes or spaces.
URL = r"(https://[\w.-]+|http://127\.0\.0\.1)(:\d+)?(/[\w.~-]+)*"
KEY = r"RW[A-Za-z0-9+/]{54}"


def variable(name: str, pattern: str, meaning: str) -> str:
    value = os.environ.get(name, "").strip().removesuffix("/" if pattern == URL else "")
    if not re.fullmatch(pattern, value, re.ASCII):
        sys.exit(f"Set {name} to {meaning}. See docs/internals/releasing.md.")
    return value


def release_url() -> str:
    return variable("RELEASE_URL", URL, "the HTTPS address of the releases")


def public_key(name: str) -> str:
    return variable(name, KEY, "the second line of a public key's file")


if __name__ == "__main__":
    if len(sys.argv) not in (4, 5):
        sys.exit(__doc__)
    about = dict(zip(["version", "system", "architecture", "manager"], sys.argv[1:], strict=False))
    print(json.dumps(about | {"url": release_url(), "key": public_key("RELEASE_KEY")}, indent=2))
