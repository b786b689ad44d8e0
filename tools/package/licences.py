"""Prints the licences of all that a package has inside: licences.py TARGET FEATURES.

Each text stands once, after the crates that come under it.
"""

import json
import pathlib
import subprocess
import sys

NAMES = ("license", "licence", "copying", "notice", "copyright", "unlicense")


def texts(folder, licence=""):
    """The files of a crate, or of a library within it, that say how it may be used."""
    files = [path for path in sorted(folder.iterdir()) if path.name.lower().startswith(NAMES)]
    # Of several licences the shortest is chosen.
    is_choice = " OR " in licence or "/" in licence
    chosen = [path for path in files if is_choice and "mit" in path.name.lower()]
    for path in chosen or files:
        if path.is_file():
            yield path.read_text(errors="replace").strip().replace("\r\n", "\n")


def whisper_licence(command):
    """whisper.cpp is compiled from the source of a crate that is not linked."""
    driver = ["--manifest-path=runtime/engine/llama/Cargo.toml", "--features=whisper-source"]
    packages = json.loads(subprocess.check_output(command + driver))["packages"]
    crate = next(one for one in packages if one["name"] == "whisper-rs-sys")
    return next(texts(pathlib.Path(crate["manifest_path"]).with_name("whisper.cpp")))


def main():
    """Goes through the crates that this program is built from."""
    target, features = sys.argv[1:]
    wanted = ["cargo", "metadata", "--locked", "--format-version=1", f"--filter-platform={target}"]
    wanted += ["--manifest-path=bins/mesh-node/Cargo.toml", f"--features={features}"]
    whisper = whisper_licence(wanted[:5])
    metadata = json.loads(subprocess.check_output(wanted))
    nodes = {node["id"]: node for node in metadata["resolve"]["nodes"]}
    packages = {package["id"]: package for package in metadata["packages"]}
    reached, left = set(), [metadata["resolve"]["root"]]
    if "windows" not in target:
        left += [one["id"] for one in packages.values() if one["name"] == "mesh-relay"]
    while left:
        package = left.pop()
        if package in reached:
            continue
        reached.add(package)
        # What only builds or tests the program is not in it.
        for dependency in nodes[package]["deps"]:
            if any(kind["kind"] is None for kind in dependency["dep_kinds"]):
                left.append(dependency["pkg"])
    found, same = {}, {}
    for package in sorted((packages[one] for one in reached), key=lambda one: one["name"]):
        if package["source"] is None:
            continue
        name = f"{package['name']} {package['version']} ({package['license']})"
        folder = pathlib.Path(package["manifest_path"]).parent
        if package["name"] == "llama-cpp-sys-2":
            # Its folders `vendor` and `licenses` have those of what it has taken in.
            for path in sorted((folder / "llama.cpp").rglob("LICEN*")):
                if path.is_file():
                    inner = path.read_text(errors="replace").strip()
                    found.setdefault(inner, []).append(str(path.relative_to(folder)))
        if package["name"] in ("hayro-font", "hayro-cmap"):
            for inner in texts(folder / "assets"):
                found.setdefault(inner, []).append(f"the data of {package['name']}")
        if package["license"] == "MPL-2.0":
            name += f", whose source is at {package['repository']}"
        text = "\n\n".join(texts(folder, package["license"]))
        # Copies differ in how their lines are broken.
        text = same.setdefault(" ".join(text.split()), text)
        found.setdefault(text, []).append(name)
    marked = pathlib.Path(__file__).parents[2] / "runtime/drivers/page/src/pages/marked.LICENSE"
    found[marked.read_text().strip()] = ["marked (MIT), in the pages for browsers"]
    for licence in sorted((marked.parents[2] / "vendor").glob("*.LICENSE")):
        found.setdefault(licence.read_text().strip(), []).append(f"{licence.stem}, in the pages for browsers")
    found.setdefault(whisper, []).append("whisper.cpp (MIT)")
    print("mesh-node itself is under MIT or Apache-2.0, at your option. Inside are:\n")
    for text, names in found.items():
        text = text or "The crate has no text of its own: its licence is the one named above."
        print("\n".join(names), text, "-" * 80, sep="\n\n")


if __name__ == "__main__":
    main()
