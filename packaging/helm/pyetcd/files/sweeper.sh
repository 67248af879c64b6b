# Ends the other processes of a deleted pod once its member has stopped. The kubelet would give them the whole grace
# period, and a shell from `kubectl debug` ignores SIGTERM. This is a container of its own, because the member's may
# have crashed before the deletion. The pod's containers share their processes.
#
# Native sidecars are left to the kubelet, which sends them SIGTERM only after this container has ended.
: "${SWEEPER_POD:?this script belongs in a pod}"
read -r own_pid _ </proc/self/stat
sidecars=

# Only built-in commands decide this, so that no failure to start a program can end a member.
steward_runs() {
    for process in /proc/[0-9]*; do
        words=
        read -r words 2>/dev/null <"$process/cmdline"
        case $words in *python*/run/etcd/steward*) return 0 ;; esac
    done
    return 1
}

# Prints a container's ID on each line.
native_sidecars() {
    for folder in /usr/local/lib/pyetcd/*/bin; do PATH=$PATH:$folder; done
    ETCD_NAME=$SWEEPER_POD python3 -IBc '
import sys
sys.path.insert(0, "/run/etcd/steward")
import kubernetes, log
with log.logging_failure("tell native sidecars from other containers"):
    print("\n".join(kubernetes.native_sidecars()))'
}

# Sets $others to the processes that would hold the pod, and exits if there are none.
find_others_or_exit() {
    others=
    for process in /proc/[0-9]*; do
        pid=${process#/proc/}
        case $pid in 1 | "$own_pid") continue ;; esac
        [ -n "$sidecars" ] && grep -qsF "$sidecars" "$process/cgroup" && continue
        grep -qs '^State:.[^Z]' "$process/status" && others="$others $pid" # unless it has ended
    done
    [ -n "$others" ] || exit 0
}

# Exits as soon as no such process is left. Returns after $1 seconds otherwise.
exit_when_alone() {
    for _ in $(seq "$1"); do
        sleep 1
        find_others_or_exit
    done
}

sweep() {
    trap '' TERM
    kill $!
    wait
    while steward_runs; do sleep 1; done
    find_others_or_exit
    sidecars=$(native_sidecars)
    exit_when_alone 15
    echo "ending the other processes, because the member has stopped"
    echo "if the pod stays: kubectl delete pod $SWEEPER_POD --force"
    kill -KILL $others 2>/dev/null # reaches those of this user
    exit_when_alone 3
    kill -TERM 1 # with the sandbox's process, the kernel ends those of all users, and the native sidecars too
    exit
}

sleep infinity &
trap sweep TERM
wait
