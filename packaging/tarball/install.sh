#!/bin/sh
# Installs or upgrades pyetcd under a prefix. Data, settings and the files of a running member stay as they are.
set -eu
umask 022
case $#:${1:-} in
0: | 1:[!-]*) prefix=${1:-/usr/local} ;;
*) echo "usage: $0 [PREFIX]    (default: /usr/local)" >&2; exit 2 ;;
esac
here=$(dirname "$0")
bin=$prefix/bin
lib=$prefix/lib/pyetcd
runtime=@RUNTIME@
programs='etcd etcdctl etcdutl'

if ! mkdir -p "$bin" "$lib" || [ ! -w "$bin" ] || [ ! -w "$lib" ]; then
    echo "Cannot write to $prefix. Run this as root, or name another prefix: $0 ~/.local" >&2
    exit 1
fi

# Everything is copied and tried under a temporary name first, so a failure leaves the installed programs working.
trap 'rm -rf "$lib/.new" "$bin"/.etcd*.new' EXIT
if [ ! -d "$lib/$runtime" ]; then
    rm -rf "$lib/.new"
    cp -R "$here/lib/pyetcd/$runtime" "$lib/.new"
    chmod -R a+rX "$lib/.new"
    sync -f "$lib"
    mv "$lib/.new" "$lib/$runtime"
fi
install "$here/lib/pyetcd/remove-unused" "$lib"
for program in $programs; do install "$here/$program" "$bin/.$program.new"; done
if ! "$bin/.etcd.new" --version >/dev/null; then
    echo "The new etcd does not run, so no program was replaced. Delete $lib/$runtime before you try again." >&2
    exit 1
fi
sync "$bin"/.etcd*.new

for program in $programs; do
    if [ -e "$bin/$program" ] && ! grep -qF "$runtime" "$bin/$program"; then
        ln -f "$bin/$program" "$bin/$program.previous"
        echo "kept the old $program as $bin/$program.previous"
    fi
    mv -f "$bin/.$program.new" "$bin/$program"
done
echo "installed pyetcd $runtime in $bin; a running member uses it after a restart"
