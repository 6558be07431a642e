# What tools/demo and tools/test share: root's rights, Debian packages and Go. They source this file.
# Each function does nothing if its work is done, and otherwise says first what it will do.

cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit

# The h1 sum of the module golang.org/toolchain for the Go of go.mod, as in Go's checksum database.
toolchain_sums="
v0.0.1-go1.26.8.linux-amd64 h1:ZOmGe1OnfREDMIdb1Qi4G9JSuDPBLGExZMQ4nis1RXM=
"

say() { printf '%s: %s\n' "$me" "$*" >&2; }
die() {
  say "$@"
  exit 1
}

# have reports whether a file exists, or a program is on root's PATH.
have() {
  case $1 in
  /*) [ -e "$1" ] ;;
  *) PATH=$PATH:/usr/sbin:/sbin command -v "$1" >/dev/null ;;
  esac
}

# get_root PURPOSE makes "${sudo[@]}" COMMAND run a command as root. If that is impossible, it fails
# and leaves the reason in no_root. It asks for a password only once, even after a refusal.
sudo=() no_root=
get_root() {
  if [ "$(id -u)" = 0 ] || [ ${#sudo[@]} -gt 0 ]; then return 0; fi
  if [ -n "$no_root" ]; then return 1; fi
  if ! command -v sudo >/dev/null; then
    no_root="you are not root, and sudo is not installed"
    return 1
  fi
  say "asking sudo for root, $1"
  if ! sudo true; then
    no_root="sudo did not give you root"
    return 1
  fi
  sudo=(sudo)
}

# need_packages PROGRAM=PACKAGE... installs the packages whose program or file is missing. If one is
# still missing afterwards, it says why and fails. It lists the new packages in installed.
installed=()
need_packages() {
  local pair package missing=() offered=() absent=()
  for pair; do
    have "${pair%%=*}" || [[ " ${missing[*]} " == *" ${pair#*=} "* ]] || missing+=("${pair#*=}")
  done
  if [ ${#missing[@]} = 0 ]; then return 0; fi
  if ! have apt-get; then
    say "this system has no apt-get. Install what Debian calls: ${missing[*]}"
    return 1
  fi
  for package in "${missing[@]}"; do
    if ! grep -qsxF "$package" bin/not-offered; then offered+=("$package"); else absent+=("$package"); fi
  done
  if [ ${#offered[@]} -gt 0 ]; then
    say "will install with apt-get: ${offered[*]}"
    if ! get_root "to install these packages"; then
      say "cannot install them: $no_root"
      return 1
    fi
    apt_get update || say "apt-get update has failed: trying the package lists that are here"
    missing=("${offered[@]}") offered=()
    for package in "${missing[@]}"; do
      if [[ $(LC_ALL=C apt-cache policy "$package") == *"Candidate: "[0-9]* ]]; then offered+=("$package"); else absent+=("$package"); fi
    done
    if [ ${#offered[@]} -gt 0 ]; then
      say "$(size_of "${offered[@]}")"
      apt_get install --no-install-recommends "${offered[@]}" || die "apt-get could not install ${offered[*]}; see its messages above"
      installed+=("${offered[@]}")
      # Where others were offered, the lists work. So the next run need not ask again.
      mkdir -p bin && printf '%s\n' "${absent[@]}" >bin/not-offered
    fi
  fi
  if [ ${#absent[@]} -gt 0 ]; then
    say "apt offers no package of these names: ${absent[*]}"
    return 1
  fi
}

# size_of PACKAGE... says how much apt-get would install, with the dependencies.
size_of() {
  LC_ALL=C apt-get --print-uris -y install --no-install-recommends "$@" | sed -nE '
    s/.* ([0-9]+) newly installed.*/with their dependencies, these are \1 packages/p
    s/^Need to get ([^/]*B)[ /].*/ \1 to download/p
    s/^After this operation, (.*) of additional.*/ \1 on the disk/p' | paste -sd,
}

apt_get() {
  "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 apt-get -qq -y -o DPkg::Lock::Timeout=300 "$@" </dev/null >/dev/null
}

# find_go sets GO to a Go that is as new as go.mod demands, and fails if there is none.
go_version=go$(sed -n 's/^go //p' go.mod)
go_home=${XDG_CACHE_HOME:-$HOME/.cache}/mosix/$go_version
find_go() {
  local version
  for GO in "$(command -v go)" /usr/local/go/bin/go "$go_home/bin/go"; do
    version=$(cd / && GOTOOLCHAIN=local "$GO" env GOVERSION 2>/dev/null) || continue
    if [[ $version == go1* ]] && printf '%s\n' "$go_version" "${version%% *}" | sort -CV; then return 0; fi
  done
  return 1
}

# go_needs prints the arguments for need_packages: Go fetches modules by HTTPS, and so does need_go.
go_needs() {
  echo /etc/ssl/certs/ca-certificates.crt=ca-certificates
  find_go || echo curl=curl unzip=unzip
}

# need_go exports GO, and links bin/go to it for make. If no Go fits, it fetches the one of go.mod.
need_go() {
  [ "$(uname -sm)" = "Linux x86_64" ] || die "mosix needs Linux on amd64, and this is $(uname -sm)"
  if ! find_go; then
    fetch_go
    find_go || die "the Go in $go_home does not run. If that file system is mounted noexec, set XDG_CACHE_HOME"
  fi
  mkdir -p bin
  ln -sfn "$(realpath "$GO")" bin/go
  export GO
}

fetch_go() (
  version=v0.0.1-$go_version.linux-amd64
  want=$(sed -n "s/^$version //p" <<<"$toolchain_sums")
  [ -n "$want" ] || die "tools/setup.bash has no sum for $version, which go.mod names"
  have curl && have unzip || die "cannot fetch $go_version without curl and unzip. Install them, or that Go"
  say "will install $go_version (70 MB) into $go_home, as the module golang.org/toolchain"
  mkdir -p "${go_home%/*}"
  tmp=$(mktemp -d "$go_home.XXXXXXXX")
  trap 'rm -rf "$tmp"' EXIT
  fetch_module "golang.org/toolchain/@v/$version.zip" "$tmp/go.zip"
  unzip -q "$tmp/go.zip" -d "$tmp/tree" || die "the download of $go_version is not a whole zip file. Check GOPROXY, and try again"
  got=$(sum_of "$tmp/tree")
  [ "$got" = "$want" ] || die "the download of $go_version has the sum $got, and must have $want. Nothing was installed; check GOPROXY"
  # A module can hold neither file modes nor a go.mod in a subdirectory.
  cd "$tmp/tree/golang.org/toolchain@$version"
  chmod -R a+x bin pkg/tool
  find . -name _go.mod -exec sh -c 'cp "$1" "${1%_go.mod}go.mod"' - {} ';'
  rm -rf "$go_home"
  mv -T "$PWD" "$go_home"
)

# fetch_module PATH FILE asks the proxies of GOPROXY in turn, by Go's rules: it goes on behind a comma
# only if a proxy lacks the file, and behind a bar after any error.
fetch_module() {
  local all=${GOPROXY:-$(sed -n 's/^GOPROXY=//p' "${GOENV:-${XDG_CONFIG_HOME:-$HOME/.config}/go/env}" 2>/dev/null)}
  local rest=${all:=https://proxy.golang.org,direct} proxy separator status answer="it names no proxy"
  while [ -n "$rest" ]; do
    proxy=${rest%%[,|]*}
    separator=${rest:${#proxy}:1} rest=${rest:${#proxy}+1}
    case $proxy in
    "") continue ;;
    off | direct) break ;; # only proxies have this module
    *://*) ;;
    *) proxy=https://$proxy ;;
    esac
    answer=$(curl -fsSL --netrc-optional --connect-timeout 30 --speed-limit 1 --speed-time 60 -o "$2" "${proxy%/}/$1" 2>&1) && return 0
    status=$? # 37: no such file below a file:// address
    [[ $separator == "|" || $status == 37 || $answer =~ error:\ 4(04|10) ]] || break
  done
  die "cannot fetch $go_version by GOPROXY: $answer. Set GOPROXY to a proxy that has golang.org/toolchain, or install that Go"
}

# sum_of DIR prints Go's h1 sum of the files below DIR. Links and other special files spoil it.
sum_of() {
  local hex
  hex=$(cd "$1" && { find . ! -type f ! -type d; find . -type f -printf '%P\0' | LC_ALL=C sort -z | xargs -0r sha256sum --; } | sha256sum)
  printf 'h1:%s\n' "$(tr a-f A-F <<<"${hex%% *}" | basenc -d --base16 | base64)"
}
