# Ends the other processes of a deleted pod once its member has stopped. The kubelet would give them the whole grace
# period, and a shell from `kubectl debug` ignores SIGTERM. This is a container of its own, because the member's may
# have crashed before the deletion. The pod's containers share their processes.
: "${SWEEPER_POD:?this script belongs in a pod}"

# Only built-in commands decide this, so that no failure to start a program can end a member.
steward_runs() {
    for process in /proc/[0-9]*; do
        words=
        read -r words 2>/dev/null <"$process/cmdline"
        case $words in *python*/run/etcd/steward*) return 0 ;; esac
    done
    return 1
}

# Exits as soon as only this script and process 1 are left. Returns after $1 seconds otherwise.
exit_when_alone() {
    for _ in $(seq "$1"); do
        set -- /proc/[0-9]*
        [ $# -gt 2 ] || exit 0
        sleep 1
    done
}

sweep() {
    trap '' TERM
    kill $!
    wait
    while steward_runs; do sleep 1; done
    exit_when_alone 15
    echo "ending the other processes, because the member has stopped"
    echo "if the pod stays: kubectl delete pod $SWEEPER_POD --force"
    kill -KILL -1 # reaches those of this user
    exit_when_alone 3
    kill -TERM 1 # with the sandbox's process, the kernel ends those of all users
    exit
}

sleep infinity &
trap sweep TERM
wait
