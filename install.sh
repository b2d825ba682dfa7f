#!/bin/sh
# Installs the binary of a release of Ottla. It needs no root, and changes nothing unless the checksum fits.
set -eu

usage() {
  cat <<'END'
usage: sh install.sh [--to FOLDER] PLACE

  PLACE        a folder or a URL with the files of a release, as `cargo xtask dist` makes them
  --to FOLDER  the folder for `ottla`; by default ~/.local/bin
END
}

fail() {
  printf 'install.sh: %s\n' "$1" >&2
  exit 1
}

has() { command -v "$1" >/dev/null 2>&1; }

# wget has no option against a redirect from https to http, so its log decides whether the file counts.
wget_without_downgrade() {
  wget -S -T 60 -O "$work/$1" "$place/$1" >"$work/wget.log" 2>&1 || { tail -n 3 "$work/wget.log" >&2; return 1; }
  if [ "${place%%:*}" = https ] && grep -Eiq '^ *location: *(http|ftp):' "$work/wget.log"; then
    fail "$place/$1 redirects to a place without https; nothing was installed"
  fi
}

# Copies a file of the release to the working folder.
fetch() {
  case $place in
    http://* | https://*)
      if has curl; then
        # A redirect must not lead from https to http.
        curl --fail --silent --show-error --location --proto-redir "=https,${place%%:*}" \
          --connect-timeout 30 --speed-limit 1 --speed-time 60 --output "$work/$1" "$place/$1"
      elif has wget; then
        wget_without_downgrade "$1"
      else
        fail "a URL needs curl or wget"
      fi
      ;;
    *) cp -- "${place#file://}/$1" "$work/$1" ;;
  esac || fail "cannot get $place/$1"
}

checksum() {
  if has sha256sum; then
    sha256sum <"$1"
  elif has openssl; then
    openssl dgst -sha256 -r <"$1"
  else
    fail "the checksum needs sha256sum or openssl"
  fi
}

# Prints the line of SHA256SUMS for this machine. A static binary runs everywhere, so it comes first.
choose() {
  for library in musl gnu; do
    grep -E "^[0-9a-f]{64}  ottla-[0-9A-Za-z.+-]+-$machine-unknown-linux-$library\.tar\.gz\$" "$work/SHA256SUMS" && return
  done
  fail "$place/SHA256SUMS lists no archive for $machine"
}

# The script only acts once the shell has read all of it, so a download that breaks off does nothing.
main() {
  place='' folder=''
  while [ $# -gt 0 ]; do
    case $1 in
      --to) [ -n "${2:-}" ] || fail "--to needs a folder"; folder=$2; shift ;;
      -h | --help) usage; exit ;;
      -*) usage >&2; exit 2 ;;
      *) [ -z "$place" ] || { usage >&2; exit 2; }; place=${1%/} ;;
    esac
    shift
  done
  [ -n "$place" ] || { usage >&2; exit 2; }
  case $place in
    *.tar.gz) fail "name the folder or URL that has the archive and SHA256SUMS, not the archive itself" ;;
  esac
  folder=${folder:-${HOME:?is not set: name a folder with --to}/.local/bin}
  case $(uname -s):$(uname -m) in
    Linux:x86_64) machine=x86_64 ;;
    Linux:aarch64 | Linux:arm64) machine=aarch64 ;;
    *) fail "releases have no binary for $(uname -s) on $(uname -m); in a clone, run: cargo install --locked --path shell/ottla" ;;
  esac

  work=$(mktemp -d) staged=''
  trap 'rm -rf -- "$work" ${staged:+"$staged"}' EXIT
  trap 'exit 130' INT TERM
  fetch SHA256SUMS
  line=$(choose)
  [ "$(echo "$line" | wc -l)" -eq 1 ] || fail "$place has several versions; name a place with one release"
  archive=${line#*  }
  fetch "$archive"
  found=$(checksum "$work/$archive")
  [ "${found%% *}" = "${line%% *}" ] || fail "$archive does not fit its checksum; nothing was installed"

  # A rename within the folder replaces the binary at once, also while a node runs it.
  mkdir -p -- "$folder" && staged=$(mktemp -- "$folder/.ottla.XXXXXX") || fail "cannot write to $folder; name another with --to"
  # The hints below put the folder into PATH, so its name must be absolute.
  folder=$(CDPATH='' cd -- "$folder" && pwd)
  tar -xzOf "$work/$archive" ottla >"$staged" || fail "cannot unpack $archive to $folder"
  chmod 755 -- "$staged"
  version=$("$staged" --version) || fail "the binary does not run on this machine; nothing was installed"
  [ ! -d "$folder/ottla" ] || fail "$folder/ottla is a folder; name another place with --to"
  mv -f -- "$staged" "$folder/ottla"
  echo "installed $version as $folder/ottla"
  first=$(command -v ottla) || first=''
  if [ -z "$first" ]; then
    echo "That folder is not on your path. Add it: export PATH=\"$folder:\$PATH\""
  elif ! [ "$first" -ef "$folder/ottla" ]; then
    echo "The command \`ottla\` still runs $first. Remove that file, or run: export PATH=\"$folder:\$PATH\""
  fi
}

main "$@"
