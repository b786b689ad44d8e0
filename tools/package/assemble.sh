#!/usr/bin/env bash
# Puts what was built into archives and installers: assemble.sh SYSTEM BUILT FOLDER.
set -euo pipefail
system=$1 built=$2 folder=$3
cd "$(dirname "$0")/../.."
here=tools/package
llama=$(ls -td "$built"/build/llama-cpp-sys-2-*/out | head -n 1)
version=$(sed -nE 's/^version = "(.*)"/\1/p' Cargo.toml | head -n 1)
architecture=$(uname -m)
name=mesh-node-$version-${system/darwin/macos}-${architecture/arm64/aarch64}
new=$folder/$name

# Those of earlier versions too.
rm -rf "$folder"/mesh-node-*-"${system/darwin/macos}"-*
mkdir -p "$new/lib"
cp $here/README.md LICENSE-* "$new"
cp -r docs "$new"
target=$(rustc -vV | sed -n 's/^host: //p')
[ "$system" != windows ] || target=x86_64-pc-windows-gnu
python3 $here/licences.py "$target" portable >"$new/LICENCES.txt"
# The compilers' own libraries, where packages bring them along.
for library in libgomp1 g++-mingw-w64-x86-64-posix mingw-w64-common; do
  text=/usr/share/doc/$library/copyright
  [ "$system" = darwin ] || [ ! -f "$text" ] ||
    { printf '\n%s\n\n' "$library" && cat "$text"; } >>"$new/LICENCES.txt"
done

# A package without this file says that it was built from source.
describe() { # describe FOLDER [OWNER OF THE FILES]
  [ -z "${RELEASE_URL:-}${RELEASE_KEY:-}" ] ||
    python3 -B tools/release/inputs.py "$version" "${system/darwin/macos}" "${name##*-}" "${@:2}" \
      >"$1/release.json"
}
describe "$new"

windows() {
  cp "$built"/mesh-node{,-background}.exe "$new"
  # Windows looks for libraries beside the program alone.
  cp "$llama"/bin/*.dll "$new"
  for library in libstdc++-6 libgcc_s_seh-1 libwinpthread-1; do
    cp "$(x86_64-w64-mingw32-g++-posix -print-file-name=$library.dll)" "$new"
  done
  cp "$llama"/backends/*.dll "$new/lib"
  x86_64-w64-mingw32-strip --strip-unneeded "$new"/*.dll "$new"/lib/*.dll
  (cd "$folder" && python3 -m zipfile -c "$name.zip" "$name")
  # `mesh-node update` unpacks this one.
  tar -C "$folder" -czf "$new.tar.gz" "$name"
  makensis -V2 "-DFOLDER=$new" "-DVERSION=$version" "-XOutFile \"$new-setup.exe\"" \
    $here/windows.nsi
  printf '%s\n' "$new.zip" "$new.tar.gz" "$new-setup.exe"
}

unix() {
  cp "$built"/mesh-{node,relay} "$new"
  [ "$system" != linux ] || cp bins/mesh-relay/mesh-relay.service "$new"
  case $system in
    darwin)
      # Each library has three names, and is loaded by the one that it states.
      for library in "$llama"/lib/lib{llama,mtmd,ggml}*.dylib; do
        cp "$library" "$new/lib/$(basename "$(otool -D "$library" | tail -n 1)")"
      done
      cp "$llama"/backends/*.so "$new/lib"
      # Without a certificate, macOS would otherwise take each build for another program.
      for program in mesh-node mesh-relay; do
        codesign --force --sign - --identifier $program \
          --requirements "=designated => identifier \"$program\"" "$new/$program"
      done
      ;;
    linux)
      # Links of libraries become files: some programs unpack no links.
      for library in "$llama"/lib*/lib{llama,mtmd,ggml}*.so.0; do
        cp -L "$library" "$new/lib"
      done
      cp "$llama"/backends/*.so "$new/lib"
      # What llama.cpp's code needs beside what every system has.
      cp -L "$(g++ -print-file-name=libgomp.so.1)" "$new/lib"
      strip --strip-unneeded "$new"/lib/*
      ;;
  esac
  "$new/mesh-node" man-pages "$new/man"
  mkdir "$new/completions"
  for shell in bash zsh fish; do
    "$new/mesh-node" completions $shell >"$new/completions/mesh-node.$shell"
  done
  # Otherwise macOS adds a file for each one's extended attributes.
  COPYFILE_DISABLE=1 tar -C "$folder" -czf "$new.tar.gz" "$name"
  printf '%s\n' "$new.tar.gz"
}

# Debian's own tools say where each file belongs.
debian() {
  local root=$folder/debian architecture
  architecture=$(dpkg --print-architecture)
  local share=$root/usr/share package=$folder/mesh-node_${version}_$architecture.deb
  rm -rf "$root" "$folder"/mesh-node_*.deb
  mkdir -p "$root"/{DEBIAN,usr/{bin,lib/mesh-node}} "$share"/{man/man1,doc/mesh-node} \
    "$share"/{bash-completion/completions,zsh/vendor-completions,fish/vendor_completions.d}
  cp -r "$new"/{mesh-node,mesh-relay,lib} "$root/usr/lib/mesh-node"
  describe "$root/usr/lib/mesh-node" apt
  ln -s ../lib/mesh-node/mesh-{node,relay} "$root/usr/bin"
  cat "$new"/{LICENSE-MIT,LICENSE-APACHE,LICENCES.txt} >"$share/doc/mesh-node/copyright"
  sed 's,/usr/local/bin/,/usr/bin/,' "$new/mesh-relay.service" |
    install -D -m 644 /dev/stdin "$root/lib/systemd/system/mesh-relay.service"
  cp -r "$new"/docs/* "$share/doc/mesh-node"
  cp "$new"/man/*.1 "$share/man/man1"
  gzip -9n "$share"/man/man1/*
  cp "$new/completions/mesh-node.bash" "$share/bash-completion/completions/mesh-node"
  cp "$new/completions/mesh-node.zsh" "$share/zsh/vendor-completions/_mesh-node"
  cp "$new/completions/mesh-node.fish" "$share/fish/vendor_completions.d"
  # The oldest C library that has all that the program names.
  local libc
  libc=$(objdump -T "$new"/mesh-{node,relay} "$new"/lib/* | sed -nE 's/.*GLIBC_([0-9.]+).*/\1/p' |
    sort -uV | tail -n 1)
  cat >"$root/DEBIAN/control" <<CONTROL
Package: mesh-node
Version: $version
Architecture: $architecture
Maintainer: the authors of mesh-node <mesh-node@localhost>
Installed-Size: $(du -sk "$root" | cut -f 1)
Depends: libc6 (>= $libc), libstdc++6 (>= 12)
Recommends: ca-certificates, libvulkan1
Section: net
Priority: optional
Description: pools the models of people who trust each other
 Each computer runs a node, which serves its own models and uses those of the
 others, behind one endpoint for clients of OpenAI's API.
CONTROL
  install -m 755 $here/{postinst,prerm} "$root/DEBIAN"
  dpkg-deb --root-owner-group --build "$root" "$package" >/dev/null
  printf '%s\n' "$package"
}

if [ "$system" = windows ]; then
  windows
else
  unix
  [ "$system" != linux ] || ! command -v dpkg-deb >/dev/null || debian
fi
