# Process 1 of an enclosure. Arguments: the folder that keeps its files, and the paths that start empty.
set -eu
[ $$ = 1 ] || { echo "only enclosure.py may run this script" >&2; exit 1; }
own=$1
shift

hostname "${own##*/}"
ip link set lo up
# These settings are the host's, and a kubelet would change them.
for each in kernel vm fs; do mount --bind -o ro /proc/sys/$each /proc/sys/$each; done

cgroup_type=$(stat --file-system --format=%T /sys/fs/cgroup)
mount -t sysfs -o ro sysfs /sys
if [ "$cgroup_type" = cgroup2fs ]; then
    mount -t cgroup2 cgroup2 /sys/fs/cgroup
    # Only a cgroup without processes passes its controllers on.
    for each in $(</sys/fs/cgroup/cgroup.controllers); do controllers+="+$each "; done
    mkdir /sys/fs/cgroup/init
    echo 0 >/sys/fs/cgroup/init/cgroup.procs
    echo "${controllers-}" >/sys/fs/cgroup/cgroup.subtree_control
else
    mount -t tmpfs tmpfs /sys/fs/cgroup
    for each in $(cut -d: -f2 /proc/self/cgroup); do
        mkdir "/sys/fs/cgroup/${each#name=}"
        mount -t cgroup -o "${each/name=/none,name=}" cgroup "/sys/fs/cgroup/${each#name=}"
    done
fi

for each in /run /dev/shm; do mount -t tmpfs tmpfs $each; done
for each in "$@"; do
    mkdir -p "$own$each"
    mount --bind "$own$each" "$each"
done
for each in /etc /opt /usr/libexec; do
    mkdir -p "$own$each" "$own/work$each"
    mount -t overlay -o "lowerdir=$each,upperdir=$own$each,workdir=$own/work$each" overlay $each
done
rm -f /etc/resolv.conf /etc/hosts
echo nameserver 127.0.0.1 >/etc/resolv.conf
echo 127.0.0.1 localhost >/etc/hosts
mount --make-rshared /

echo ready
exec catatonit -- cat # ends when the tests close its input, even if they are killed
